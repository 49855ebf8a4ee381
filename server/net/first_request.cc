#include "server/net/first_request.h"

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <memory>
#include <utility>

namespace flotilla {
namespace {

// RFC 9113, sections 3.4 and 4.1.
constexpr std::string_view kClientPreface = NGHTTP2_CLIENT_MAGIC;
constexpr std::string_view kEmptySettings("\0\0\0\4\0\0\0\0\0", 9);
constexpr std::size_t kFrameHeaderBytes = 9;
constexpr std::size_t kPriorityBytes = 5;
constexpr std::size_t kFrameBytesMax = 16 << 10;

std::size_t OctetAt(std::string_view bytes, std::size_t at) {
  return static_cast<unsigned char>(bytes[at]);
}

std::string_view HeaderFragmentOf(std::string_view payload, std::size_t flags) {
  if ((flags & NGHTTP2_FLAG_PADDED) != 0 && !payload.empty()) {
    payload = payload.substr(1, payload.size() - std::min(payload.size(), 1 + OctetAt(payload, 0)));
  }
  return payload.substr(
      (flags & NGHTTP2_FLAG_PRIORITY) != 0 ? std::min(payload.size(), kPriorityBytes) : 0);
}

bool HasGrpcContentType(std::string_view block) {
  nghttp2_hd_inflater* inflater = nullptr;
  if (nghttp2_hd_inflate_new(&inflater) != 0) return false;
  const std::unique_ptr<nghttp2_hd_inflater, decltype(&nghttp2_hd_inflate_del)> owner(
      inflater, nghttp2_hd_inflate_del);
  const auto text = [](const std::uint8_t* bytes, std::size_t size) {
    return std::string_view(reinterpret_cast<const char*>(bytes), size);
  };
  for (;;) {
    nghttp2_nv field{};
    int flags = 0;
    const auto used = nghttp2_hd_inflate_hd2(inflater, &field, &flags,
                                             reinterpret_cast<const std::uint8_t*>(block.data()),
                                             block.size(), 1);
    if (used < 0 || (flags & NGHTTP2_HD_INFLATE_EMIT) == 0) return false;
    if (text(field.name, field.namelen) == "content-type") {
      return text(field.value, field.valuelen).starts_with("application/grpc");
    }
    block.remove_prefix(static_cast<std::size_t>(used));
  }
}

}  // namespace

void FirstRequest::Add(std::string_view bytes, std::string& to_client, std::string& to_server) {
  unread_ += bytes;
  if (!greeted_ && !protocol_) {
    if (unread_.starts_with(kClientPreface)) {
      greeted_ = true;
      passing_bytes_ = kClientPreface.size();
      to_client += kEmptySettings;
    } else if (!kClientPreface.starts_with(unread_)) {
      protocol_ = Protocol::kHttp1;
    }
  }
  while (greeted_ && !(protocol_ && acknowledged_) && TakeFrame(to_server)) {
  }
  if (protocol_ && (acknowledged_ || !greeted_)) to_server += std::exchange(unread_, {});
}

bool FirstRequest::TakeFrame(std::string& to_server) {
  const std::size_t passed = std::min(passing_bytes_, unread_.size());
  to_server.append(unread_, 0, passed);
  unread_.erase(0, passed);
  passing_bytes_ -= passed;
  if (unread_.size() < kFrameHeaderBytes) return false;
  const std::size_t length =
      OctetAt(unread_, 0) << 16 | OctetAt(unread_, 1) << 8 | OctetAt(unread_, 2);
  const std::size_t type = OctetAt(unread_, 3);
  const std::size_t flags = OctetAt(unread_, 4);
  if (type == NGHTTP2_SETTINGS && (flags & NGHTTP2_FLAG_ACK) != 0 && length == 0 &&
      !acknowledged_) {
    acknowledged_ = true;
    unread_.erase(0, kFrameHeaderBytes);
    return true;
  }
  // The client waits for the response to a ping.
  if (type == NGHTTP2_PING || length > kFrameBytesMax) StopWaiting();
  if (!protocol_ && (type == NGHTTP2_HEADERS || type == NGHTTP2_CONTINUATION)) {
    if (unread_.size() < kFrameHeaderBytes + length) return false;
    header_block_ += HeaderFragmentOf(std::string_view(unread_).substr(kFrameHeaderBytes, length),
                                      type == NGHTTP2_HEADERS ? flags : 0);
    if ((flags & NGHTTP2_FLAG_END_HEADERS) != 0) {
      protocol_ =
          HasGrpcContentType(std::exchange(header_block_, {})) ? Protocol::kGrpc : Protocol::kHttp2;
    }
  }
  passing_bytes_ = kFrameHeaderBytes + length;
  return true;
}

void FirstRequest::StopWaiting() {
  if (!protocol_) protocol_ = greeted_ ? Protocol::kGrpc : Protocol::kHttp1;
}

}  // namespace flotilla
