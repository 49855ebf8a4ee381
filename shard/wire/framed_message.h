// A Protocol Buffers message followed by its payloads:
//
//   varint size of the message | message | payload*
//
// The message holds only the sizes of the payloads. A large value is thus copied once, into the
// body, and the reader gets a view of it. ArenaMessage keeps the message in an arena whose first
// block is part of the object, so a small one allocates nothing. All three are local variables.
#pragma once

#include <google/protobuf/arena.h>

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "base/coding.h"
#include "shard/wire/codec_parts.h"

namespace flotilla {

template <class Message>
class ArenaMessage {
 public:
  Message& get() { return *message_; }

 private:
  alignas(std::max_align_t) char first_block_[4096];
  google::protobuf::Arena arena_{first_block_, sizeof first_block_};
  // Arena::Create() and Arena::CreateMessage() differ between protobuf releases.
  Message* const message_ = Message::default_instance().New(&arena_);
};

class FrameWriter {
 public:
  // Returns the size to put into the message. The payload must stay valid until AppendTo().
  std::uint64_t AddPayload(std::string_view payload) {
    payloads_.push_back(payload);
    payload_bytes_ += payload.size();
    return payload.size();
  }

  void AppendTo(std::string& out, const google::protobuf::MessageLite& message) const {
    const std::size_t message_bytes = message.ByteSizeLong();
    AppendVarint(out, message_bytes);
    const std::size_t start = out.size();
    out.reserve(start + message_bytes + payload_bytes_);
    out.resize(start + message_bytes);
    std::ignore = message.SerializeWithCachedSizesToArray(
        reinterpret_cast<std::uint8_t*>(out.data() + start));
    for (const std::string_view payload : payloads_) out.append(payload);
  }

 private:
  std::vector<std::string_view> payloads_;
  std::size_t payload_bytes_ = 0;
};

// The methods return false for malformed input.
class FrameReader {
 public:
  // `frame` outlives this object.
  bool Parse(std::string_view frame, google::protobuf::MessageLite& message) {
    Reader reader(frame);
    std::string_view encoded;
    if (!reader.Prefixed(encoded)) return false;
    payloads_ = reader.rest();
    return ParseMessage(encoded, message);
  }

  // Payloads are taken in the order in which they were added. `Text` is a string or a view.
  template <class Text>
  bool TakePayload(std::uint64_t bytes, Text& payload) {
    if (bytes > payloads_.size()) return false;
    payload = payloads_.substr(0, bytes);
    payloads_.remove_prefix(bytes);
    return true;
  }

  // Whether all payloads were taken. If not, some may have been attributed to the wrong field.
  bool done() const { return payloads_.empty(); }

 private:
  std::string_view payloads_;
};

}  // namespace flotilla
