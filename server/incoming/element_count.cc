#include "server/incoming/element_count.h"

#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/wire_format_lite.h>
#include <grpcpp/support/proto_buffer_reader.h>

#include <cstdint>

namespace flotilla {
namespace {

using google::protobuf::Descriptor;
using google::protobuf::FieldDescriptor;
using google::protobuf::internal::WireFormatLite;

// This many bytes of packed numbers take about as much memory as one other element.
constexpr int kPackedBytesPerElement = 16;

class ElementCounter {
 public:
  ElementCounter(grpc::ByteBuffer* message, std::size_t count_max)
      : bytes_(message), count_max_(count_max) {}

  bool exceeded() const { return count_ > count_max_; }

  // These return false if counting should stop. `type` is null for an unknown group.
  bool CountMessage(const Descriptor* type) {
    if (!input_.IncrementRecursionDepth()) return false;
    while (const std::uint32_t tag = input_.ReadTag()) {
      if (WireFormatLite::GetTagWireType(tag) == WireFormatLite::WIRETYPE_END_GROUP) break;
      const int number = WireFormatLite::GetTagFieldNumber(tag);
      if (!CountField(type != nullptr ? type->FindFieldByNumber(number) : nullptr, tag) ||
          exceeded())
        return false;
    }
    input_.DecrementRecursionDepth();
    return true;
  }

 private:
  bool CountField(const FieldDescriptor* field, std::uint32_t tag) {
    const WireFormatLite::WireType wire_type = WireFormatLite::GetTagWireType(tag);
    // A field with the wrong wire type is kept as an unknown one.
    if (field == nullptr || field->is_repeated() ||
        wire_type != WireFormatLite::WireTypeForFieldType(
                         static_cast<WireFormatLite::FieldType>(field->type()))) {
      ++count_;
    }
    if (wire_type == WireFormatLite::WIRETYPE_START_GROUP) return CountMessage(nullptr);
    if (field == nullptr || wire_type != WireFormatLite::WIRETYPE_LENGTH_DELIMITED)
      return WireFormatLite::SkipField(&input_, tag);
    int length = 0;
    if (!input_.ReadVarintSizeAsInt(&length)) return false;
    if (field->is_packable()) count_ += static_cast<std::size_t>(length / kPackedBytesPerElement);
    if (field->message_type() == nullptr) return input_.Skip(length);
    const auto outer = input_.PushLimit(length);
    const bool go_on = CountMessage(field->message_type());
    input_.PopLimit(outer);
    return go_on;
  }

  grpc::ProtoBufferReader bytes_;
  google::protobuf::io::CodedInputStream input_{&bytes_};
  const std::size_t count_max_;
  std::size_t count_ = 0;
};

}  // namespace

bool HasTooManyElements(grpc::ByteBuffer& message, const Descriptor& type, std::size_t count_max) {
  if (message.Length() <= 2 * count_max) return false;
  ElementCounter counter(&message, count_max);
  counter.CountMessage(&type);
  return counter.exceeded();
}

}  // namespace flotilla
