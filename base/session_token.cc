#include "base/session_token.h"

#include <array>
#include <charconv>
#include <cstdint>

namespace flotilla {
namespace {

constexpr char kVersion = '1';
constexpr int kTimestampDigits = 16;
constexpr int kCheckDigits = 8;

constexpr auto kChecksumTable = [] {
  constexpr std::uint32_t kPolynomial = 0x82f63b78;
  std::array<std::uint32_t, 256> table{};
  for (std::uint32_t byte = 0; byte < table.size(); ++byte) {
    std::uint32_t crc = byte;
    for (int bit = 0; bit < 8; ++bit) crc = (crc >> 1) ^ ((crc & 1) * kPolynomial);
    table[byte] = crc;
  }
  return table;
}();

// The same as Crc32c(). A token is short, and this spares the client library a dependency on ISA-L.
std::uint32_t TokenChecksum(std::string_view text) {
  std::uint32_t crc = ~std::uint32_t{0};
  for (const unsigned char byte : text) crc = (crc >> 8) ^ kChecksumTable[(crc ^ byte) & 0xff];
  return ~crc;
}

void AppendDigits(std::string& out, std::uint64_t value, int digits) {
  for (int shift = 4 * (digits - 1); shift >= 0; shift -= 4) {
    out.push_back("0123456789abcdef"[(value >> shift) & 0xf]);
  }
}

}  // namespace

std::string EncodeSessionToken(Timestamp seen) {
  std::string token(1, kVersion);
  AppendDigits(token, seen.value(), kTimestampDigits);
  AppendDigits(token, TokenChecksum(token), kCheckDigits);
  return token;
}

StatusOr<Timestamp> DecodeSessionToken(std::string_view token) {
  if (token.empty()) return Timestamp();
  std::uint64_t seen = 0;
  if (token.size() == 1 + kTimestampDigits + kCheckDigits) {
    const char* const digits = token.data() + 1;
    std::from_chars(digits, digits + kTimestampDigits, seen, 16);
    if (EncodeSessionToken(Timestamp(seen)) == token) return Timestamp(seen);
  }
  return Error(
      Reason::kBadRequest,
      "the session token is invalid: pass it exactly as it was returned, or start a new session");
}

}  // namespace flotilla
