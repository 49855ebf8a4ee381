#include "server/etcd/net/consuming_encoder.h"

#include <google/protobuf/io/coded_stream.h>
#include <grpcpp/support/byte_buffer.h>
#include <grpcpp/support/proto_buffer_writer.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>

#include "base/check.h"

namespace flotilla::etcd {
namespace {

using google::protobuf::FieldDescriptor;
using google::protobuf::Message;
using google::protobuf::io::CodedOutputStream;

// A message up to this size is encoded as a whole, and a larger one into slices of this size.
// It leaves room for gRPC's header, because the allocator rounds more than 256 KiB up to 320 KiB.
constexpr int kSliceBytes = (256 << 10) - 64;
constexpr std::uint32_t kLengthDelimited = 2;

// It needs the message's cached sizes.
void WriteConsuming(Message& message, CodedOutputStream& out) {
  if (message.GetCachedSize() <= kSliceBytes) return message.SerializeWithCachedSizes(&out);
  const google::protobuf::Reflection& reflection = *message.GetReflection();
  std::vector<const FieldDescriptor*> fields;
  reflection.ListFields(message, &fields);
  for (const FieldDescriptor* const field : fields) {
    if (field->type() != FieldDescriptor::TYPE_MESSAGE) continue;
    const int count = field->is_repeated() ? reflection.FieldSize(message, field) : 1;
    for (int i = 0; i < count; ++i) {
      Message* const nested = field->is_repeated()
                                  ? reflection.MutableRepeatedMessage(&message, field, i)
                                  : reflection.MutableMessage(&message, field);
      out.WriteTag(static_cast<std::uint32_t>(field->number()) << 3 | kLengthDelimited);
      out.WriteVarint32(static_cast<std::uint32_t>(nested->GetCachedSize()));
      WriteConsuming(*nested, out);
      // Clear() would keep the memory.
      const std::unique_ptr<Message> empty(nested->New());
      nested->GetReflection()->Swap(nested, empty.get());
    }
    reflection.ClearField(&message, field);
  }
  message.SerializePartialToCodedStream(&out);
}

// `write` gets a stream, and is called only for a large message.
template <class Write>
void AppendEncoding(const Message& message, std::vector<grpc::Slice>& slices, Write write) {
  const auto bytes = static_cast<int>(message.ByteSizeLong());
  if (bytes <= kSliceBytes) {
    grpc_slice whole = grpc_slice_malloc(static_cast<std::size_t>(bytes));
    message.SerializeWithCachedSizesToArray(GRPC_SLICE_START_PTR(whole));
    slices.emplace_back(whole, grpc::Slice::STEAL_REF);
    return;
  }
  grpc::ByteBuffer buffer;
  {
    grpc::ProtoBufferWriter writer(&buffer, kSliceBytes, bytes);
    CodedOutputStream out(&writer);
    write(out);
  }
  std::vector<grpc::Slice> written;
  const grpc::Status dumped = buffer.Dump(&written);
  CHECK(dumped.ok());
  std::ranges::move(written, std::back_inserter(slices));
}

}  // namespace

void EncodeToSlices(const Message& message, std::vector<grpc::Slice>& slices) {
  AppendEncoding(message, slices,
                 [&](CodedOutputStream& out) { message.SerializeWithCachedSizes(&out); });
}

void EncodeConsuming(Message& message, std::vector<grpc::Slice>& slices) {
  AppendEncoding(message, slices, [&](CodedOutputStream& out) { WriteConsuming(message, out); });
}

}  // namespace flotilla::etcd
