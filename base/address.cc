#include "base/address.h"

#include <absl/strings/ascii.h>
#include <arpa/inet.h>
#include <fmt/format.h>
#include <netinet/in.h>

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <optional>

#include "base/text_input.h"

namespace flotilla {
namespace {

constexpr auto kNowhere = std::string_view::npos;

enum class AddressUse { kConnect, kListen };

Status BadAddress(std::string_view text, std::string_view cause) {
  return Error(Reason::kBadRequest,
               fmt::format("`{}` {}: write HOST:PORT, such as 10.0.0.1:7101 or "
                           "[::1]:7101",
                           text, cause));
}

// Ignores a zone, as in "fe80::1%eth0".
std::optional<in6_addr> Ipv6Of(std::string_view host) {
  in6_addr address{};
  const std::string literal(host.substr(0, host.find('%')));
  if (inet_pton(AF_INET6, literal.c_str(), &address) != 1) return std::nullopt;
  return address;
}

bool HasOnlyHostCharacters(std::string_view host, std::string_view punctuation) {
  return std::ranges::all_of(host, [punctuation](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) || punctuation.find(c) != kNowhere;
  });
}

bool IsUnixTarget(std::string_view text) {
  return text.starts_with("unix:") || text.starts_with("unix-abstract:");
}

bool IsGrpcTarget(std::string_view text) {
  const std::size_t colon = text.find(':');
  if (colon == kNowhere || colon + 1 == text.size()) return false;
  const std::string_view scheme = text.substr(0, colon);
  return IsUnixTarget(text) || scheme == "dns" || scheme == "ipv4" || scheme == "ipv6" ||
         scheme == "xds";
}

// Returns the "host:port" part of a URL or gRPC target, and any other text as it is.
StatusOr<std::string_view> WithoutScheme(std::string_view text) {
  for (const std::string_view prefix : {"dns:///", "ipv4:///", "ipv6:///"}) {
    if (text.starts_with(prefix)) return text.substr(prefix.size());
  }
  const std::size_t separator = text.find("://");
  if (separator == kNowhere) {
    for (const std::string_view prefix : {"dns:", "ipv4:", "ipv6:"}) {
      // Without a second colon, the prefix is the name of a host.
      if (text.starts_with(prefix) && text.find(':', prefix.size()) != kNowhere) {
        return text.substr(prefix.size());
      }
    }
    return text;
  }
  const std::string scheme = ToLowerAscii(text.substr(0, separator));
  if (scheme == "https" || scheme == "grpcs") {
    return BadAddress(text,
                      "has a scheme that asks for TLS: leave it out, and use the TLS options");
  }
  if (scheme != "http" && scheme != "grpc" && scheme != "tcp") {
    return BadAddress(text, fmt::format("has the unknown scheme `{}`", scheme));
  }
  return text.substr(separator + 3);
}

StatusOr<std::string> ParseHostAndPort(std::string_view text, AddressUse use) {
  ASSIGN_OR_RETURN(std::string_view rest, WithoutScheme(text));
  if (rest.ends_with('/')) rest.remove_suffix(1);
  if (rest.find_first_of(",; \t") != kNowhere) {
    return BadAddress(text, "is not one address, because it has a space, comma or semicolon");
  }
  if (rest.find('/') != kNowhere) return BadAddress(text, "has a path");
  if (rest.find('@') != kNowhere) return BadAddress(text, "has a user name");
  if (rest.find_first_of("\"'") != kNowhere) return BadAddress(text, "has quotes in it");
  const std::size_t colon = rest.rfind(':');
  if (colon == kNowhere || colon + 1 == rest.size() || rest.ends_with(']')) {
    return BadAddress(text, "has no port");
  }
  std::string_view host = rest.substr(0, colon);
  if (host.starts_with('[') && host.ends_with(']') && host.size() > 2) {
    host = host.substr(1, host.size() - 2);
  } else if (host.find(':') != kNowhere && (use == AddressUse::kConnect || !Ipv6Of(host))) {
    // "::1:7101" is also a complete IPv6 address. Listeners have always taken 7101 for its port.
    return BadAddress(text, "has several colons, but no IPv6 address in brackets");
  }
  std::uint16_t port = 0;
  const char* const last = rest.data() + rest.size();
  const auto [end, error] = std::from_chars(rest.data() + colon + 1, last, port);
  if (error != std::errc() || end != last || port == 0) {
    return BadAddress(text, "has a port that is not a number from 1 to 65535");
  }
  if (host.empty() || (host == "*" && use == AddressUse::kListen)) {
    host = use == AddressUse::kListen ? "::" : "127.0.0.1";
  }
  if (host.find(':') == kNowhere) {
    if (!HasOnlyHostCharacters(host, "-._")) return BadAddress(text, "has an invalid host name");
    return fmt::format("{}:{}", host, port);
  }
  const std::optional<in6_addr> ipv6 = Ipv6Of(host);
  if (!ipv6 || !HasOnlyHostCharacters(host, "-._:%")) {
    return BadAddress(text, "has an invalid IPv6 address");
  }
  return fmt::format("[{}]:{}", IN6_IS_ADDR_UNSPECIFIED(&*ipv6) ? "::" : host, port);
}

}  // namespace

StatusOr<std::string> ParseAddress(std::string_view text) {
  text = TrimSpace(text);
  constexpr std::string_view kDns = "dns://";
  const std::size_t slash = text.starts_with(kDns) ? text.find('/', kDns.size()) : kNowhere;
  if (slash != kNowhere && slash > kDns.size()) {
    RETURN_IF_ERROR(ParseHostAndPort(text.substr(slash + 1), AddressUse::kConnect).status());
    return std::string(text);
  }
  return ParseHostAndPort(text, AddressUse::kConnect);
}

StatusOr<std::string> ParseListenAddress(std::string_view text) {
  return ParseHostAndPort(TrimSpace(text), AddressUse::kListen);
}

StatusOr<std::string> ParseEndpoint(std::string_view text) {
  text = TrimSpace(text);
  // gRPC knows these two ports by name.
  const bool named_port = text.ends_with(":http") || text.ends_with(":https");
  if (IsGrpcTarget(text) || (named_port && !OmitsHost(text))) return std::string(text);
  return ParseAddress(text);
}

std::vector<std::string> SplitAddressList(std::string_view text) {
  std::vector<std::string> addresses;
  for (std::string& item : SplitCommaList(text)) {
    // The path of a socket may contain any of the other separators.
    if (!IsUnixTarget(item)) {
      std::ranges::replace_if(
          item, [](unsigned char c) { return c == ';' || absl::ascii_isspace(c); }, ',');
    }
    for (std::string& address : SplitCommaList(item)) addresses.push_back(std::move(address));
  }
  return addresses;
}

bool OmitsHost(std::string_view text) { return TrimSpace(text).rfind(':') == 0; }

bool IsWildcardAddress(std::string_view address) {
  return address.starts_with("0.0.0.0:") || address.starts_with("0:") ||
         address.starts_with("[::]:");
}

}  // namespace flotilla
