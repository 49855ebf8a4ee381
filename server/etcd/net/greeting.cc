#include "server/etcd/net/greeting.h"

namespace flotilla::etcd {
namespace {

constexpr std::string_view kHttp2Greeting = "PRI ";
constexpr char kHandshakeRecord = 0x16;
constexpr std::size_t kRecordHeaderBytes = 5;
constexpr std::string_view kAlpnExtension("\0\x10", 2);

// These take as much as there is.

std::string_view TakeBytes(std::string_view& bytes, std::size_t count) {
  const std::string_view taken = bytes.substr(0, count);
  bytes.remove_prefix(taken.size());
  return taken;
}

std::size_t TakeLength(std::string_view& bytes, std::size_t width) {
  std::size_t length = 0;
  for (const char byte : TakeBytes(bytes, width))
    length = length << 8 | static_cast<unsigned char>(byte);
  return length;
}

std::string_view TakeVector(std::string_view& bytes, std::size_t width) {
  const std::size_t length = TakeLength(bytes, width);
  return TakeBytes(bytes, length);
}

// The list of protocol names in a ClientHello (RFC 8446, section 4.1.2, and RFC 7301).
std::string_view OfferedProtocols(std::string_view hello) {
  TakeBytes(hello, kRecordHeaderBytes + 4 + 2 + 32);  // The message's header, version and random.
  for (const std::size_t width : {1, 2, 1})
    TakeVector(hello, width);  // Session, ciphers, compression.
  for (std::string_view extensions = TakeVector(hello, 2); !extensions.empty();) {
    const std::string_view type = TakeBytes(extensions, 2);
    std::string_view data = TakeVector(extensions, 2);
    if (type == kAlpnExtension) return TakeVector(data, 2);
  }
  return {};
}

}  // namespace

std::size_t GreetingBytes(std::string_view first) {
  if (first.front() != kHandshakeRecord) return kHttp2Greeting.size();
  if (first.size() < kRecordHeaderBytes) return kRecordHeaderBytes;
  first.remove_prefix(kRecordHeaderBytes - 2);
  return kRecordHeaderBytes + TakeLength(first, 2);
}

bool IsGrpc(std::string_view greeting) {
  if (!greeting.starts_with(kHandshakeRecord)) return greeting.starts_with(kHttp2Greeting);
  bool offers_http2 = false;
  for (std::string_view names = OfferedProtocols(greeting); !names.empty();) {
    const std::string_view name = TakeVector(names, 1);
    if (name == "http/1.1") return false;
    offers_http2 = offers_http2 || name == "h2";
  }
  return offers_http2;
}

}  // namespace flotilla::etcd
