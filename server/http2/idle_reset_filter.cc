#include "server/http2/idle_reset_filter.h"

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <utility>

namespace flotilla::http2 {
namespace {

constexpr std::size_t kFrameHeadBytes = 9;

std::uint32_t BigEndianOf(std::string_view bytes) {
  std::uint32_t number = 0;
  for (const char byte : bytes) number = number << 8 | static_cast<std::uint8_t>(byte);
  return number;
}

}  // namespace

void IdleResetFilter::BeginFrame(std::string_view header) {
  remaining_ = BigEndianOf(header.substr(0, 3));
  const std::uint32_t stream = BigEndianOf(header.substr(5, 4)) & 0x7FFF'FFFF;
  if (header[3] == NGHTTP2_HEADERS) newest_stream_ = std::max(newest_stream_, stream);
  drops_ = header[3] == NGHTTP2_RST_STREAM && remaining_ == 4 && stream > newest_stream_;
}

bool IdleResetFilter::Feed(std::string_view bytes, absl::FunctionRef<bool(std::string_view)> pass) {
  // The bytes before `kept` have been passed or dropped. Usually all are passed in one piece.
  std::size_t kept = 0;
  for (std::size_t at = 0; at < bytes.size();) {
    const std::size_t wanted = remaining_ > 0 ? remaining_ : kFrameHeadBytes - header_.size();
    const std::string_view piece = bytes.substr(at, wanted);
    const bool is_split_header = remaining_ == 0 && piece.size() < kFrameHeadBytes;
    if (is_split_header) {
      header_ += piece;
    } else if (remaining_ == 0) {
      BeginFrame(piece);
    } else {
      remaining_ -= piece.size();
    }
    if (is_split_header || drops_) {
      if (at > kept && !pass(bytes.substr(kept, at - kept))) return false;
      kept = at + piece.size();
    }
    at += piece.size();
    if (header_.size() < kFrameHeadBytes) continue;
    const std::string header = std::exchange(header_, {});
    BeginFrame(header);
    if (!drops_ && !pass(header)) return false;
  }
  return kept == bytes.size() || pass(bytes.substr(kept));
}

}  // namespace flotilla::http2
