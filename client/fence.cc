#include "client/fence.h"

#include <absl/strings/ascii.h>
#include <fmt/format.h>

#include <charconv>
#include <optional>
#include <utility>

namespace flotilla::client {
namespace {

std::string PercentEncode(std::string_view bytes) {
  std::string text;
  for (const char c : bytes) {
    const auto byte = static_cast<unsigned char>(c);
    if (absl::ascii_isalnum(byte) || c == '/' || c == '_' || c == '-' || c == '.') {
      text += c;
    } else {
      text += fmt::format("%{:02X}", byte);
    }
  }
  return text;
}

std::optional<std::uint64_t> WholeNumber(std::string_view digits, int base) {
  std::uint64_t number = 0;
  const char* const end = digits.data() + digits.size();
  const auto [stop, error] = std::from_chars(digits.data(), end, number, base);
  if (error != std::errc() || stop != end) return std::nullopt;
  return number;
}

std::optional<std::string> PercentDecode(std::string_view text) {
  std::string bytes;
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] != '%') {
      bytes += text[i];
      continue;
    }
    const auto byte = i + 2 < text.size() ? WholeNumber(text.substr(i + 1, 2), 16) : std::nullopt;
    if (!byte) return std::nullopt;
    bytes += static_cast<char>(*byte);
    i += 2;
  }
  return bytes;
}

}  // namespace

std::string FormatFence(const Fence& fence) {
  return fmt::format("{}:{}:{}", fence.keyspace.empty() ? "default" : PercentEncode(fence.keyspace),
                     PercentEncode(fence.key), fence.token);
}

StatusOr<Fence> ParseFence(std::string_view text) {
  const std::size_t first = text.find(':');
  const std::size_t last = text.rfind(':');
  if (first != last) {
    auto keyspace = PercentDecode(text.substr(0, first));
    auto key = PercentDecode(text.substr(first + 1, last - first - 1));
    const std::uint64_t token = WholeNumber(text.substr(last + 1), 10).value_or(0);
    if (keyspace && key && !key->empty() && token != 0) {
      return Fence{.keyspace = *std::move(keyspace), .key = *std::move(key), .token = token};
    }
  }
  return Error(Reason::kBadRequest,
               fmt::format("'{}' is not a fence: expected KEYSPACE:KEY:TOKEN", text));
}

}  // namespace flotilla::client
