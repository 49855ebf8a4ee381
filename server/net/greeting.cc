#include "server/net/greeting.h"

namespace flotilla {
namespace {

constexpr std::string_view kHttp2Greeting = "PRI ";
constexpr std::size_t kRecordHeaderBytes = 5;
constexpr std::size_t kServerNameExtension = 0;
constexpr std::size_t kVersionsExtension = 43;
constexpr std::size_t kTls13Version = 0x0304;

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

// The list in an extension of a ClientHello (RFC 8446, section 4.1.2), whose length takes
// `length_bytes`.
std::string_view ExtensionList(std::string_view hello, std::size_t wanted,
                               std::size_t length_bytes) {
  TakeBytes(hello, kRecordHeaderBytes + 4 + 2 + 32);  // The message's header, version and random.
  for (const std::size_t width : {1, 2, 1})
    TakeVector(hello, width);  // Session, ciphers, compression.
  for (std::string_view extensions = TakeVector(hello, 2); !extensions.empty();) {
    const std::size_t type = TakeLength(extensions, 2);
    std::string_view data = TakeVector(extensions, 2);
    if (type == wanted) return TakeVector(data, length_bytes);
  }
  return {};
}

}  // namespace

std::size_t GreetingBytes(std::string_view first) {
  if (!BeginsWithTls(first)) return kHttp2Greeting.size();
  if (first.size() < kRecordHeaderBytes) return kRecordHeaderBytes;
  first.remove_prefix(kRecordHeaderBytes - 2);
  return kRecordHeaderBytes + TakeLength(first, 2);
}

bool BeginsWithHttp2(std::string_view greeting) { return greeting.starts_with(kHttp2Greeting); }

std::string_view ServerNameOf(std::string_view greeting) {
  std::string_view names = ExtensionList(greeting, kServerNameExtension, 2);
  TakeBytes(names, 1);  // The type of the name.
  return TakeVector(names, 2);
}

bool OffersTls13(std::string_view greeting) {
  for (auto versions = ExtensionList(greeting, kVersionsExtension, 1); !versions.empty();) {
    if (TakeLength(versions, 2) == kTls13Version) return true;
  }
  return false;
}

}  // namespace flotilla
