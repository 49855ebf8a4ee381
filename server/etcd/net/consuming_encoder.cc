#include "server/etcd/net/consuming_encoder.h"

#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/io/zero_copy_stream.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

namespace flotilla::etcd {
namespace {

using google::protobuf::FieldDescriptor;
using google::protobuf::Message;
using google::protobuf::io::CodedOutputStream;

// A message up to this size is encoded as a whole, and a larger one into slices of this size.
constexpr int kSliceBytes = 256 << 10;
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

using Slice = std::unique_ptr<char[]>;

void AppendSlice(Slice slice, std::size_t bytes, absl::Cord& out) {
  const absl::string_view filled(slice.get(), bytes);
  out.Append(absl::MakeCordFromExternal(filled, [owner = std::move(slice)] {}));
}

class SliceStream final : public google::protobuf::io::ZeroCopyOutputStream {
 public:
  // It is to get `bytes`, which are in `out` once the stream is destroyed.
  SliceStream(std::size_t bytes, absl::Cord* out) : bytes_(bytes), out_(*out) {}
  ~SliceStream() override { AppendSlice(std::move(slice_), filled_, out_); }
  SliceStream(const SliceStream&) = delete;
  SliceStream& operator=(const SliceStream&) = delete;

  bool Next(void** data, int* size) override {
    AppendSlice(std::move(slice_), filled_, out_);
    appended_ += filled_;
    filled_ = std::clamp<std::size_t>(bytes_ - appended_, 1, kSliceBytes);
    slice_ = std::make_unique_for_overwrite<char[]>(filled_);
    *data = slice_.get();
    *size = static_cast<int>(filled_);
    return true;
  }
  void BackUp(int count) override { filled_ -= static_cast<std::size_t>(count); }
  std::int64_t ByteCount() const override { return static_cast<std::int64_t>(appended_ + filled_); }

 private:
  const std::size_t bytes_;
  absl::Cord& out_;
  std::size_t appended_ = 0;
  Slice slice_;
  std::size_t filled_ = 0;
};

// `write` gets a stream, and is called only for a large message.
template <class Write>
void AppendEncoding(const Message& message, absl::Cord& out, Write write) {
  const std::size_t bytes = message.ByteSizeLong();
  if (bytes <= kSliceBytes) {
    Slice whole = std::make_unique_for_overwrite<char[]>(bytes);
    message.SerializeWithCachedSizesToArray(reinterpret_cast<std::uint8_t*>(whole.get()));
    return AppendSlice(std::move(whole), bytes, out);
  }
  SliceStream slices(bytes, &out);
  CodedOutputStream stream(&slices);
  write(stream);
}

}  // namespace

void AppendEncoded(const Message& message, absl::Cord& out) {
  AppendEncoding(message, out,
                 [&](CodedOutputStream& stream) { message.SerializeWithCachedSizes(&stream); });
}

void EncodeConsuming(Message& message, absl::Cord& out) {
  AppendEncoding(message, out, [&](CodedOutputStream& stream) { WriteConsuming(message, stream); });
}

}  // namespace flotilla::etcd
