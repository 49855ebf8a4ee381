// The parser of network addresses that kvd, kvctl and the client library share.
//
// It accepts "host:port", "[::1]:port", ":port" and URLs such as "http://host:port/", with white
// space around them, and returns "host:port" or "[v6]:port". It resolves no names. An error is
// BAD_REQUEST; it quotes the text and says what to write instead.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace flotilla {

// An address to connect to. ":port" means 127.0.0.1. A gRPC target for one host, such as
// "dns:///host:port", is reduced to "host:port"; only one that names its own DNS server is
// returned as it is.
StatusOr<std::string> ParseAddress(std::string_view text);

// An address to listen on. ":port" and "*:port" mean all interfaces, and become "[::]:port".
StatusOr<std::string> ParseListenAddress(std::string_view text);

// An endpoint of a client: like ParseAddress, but any gRPC target, such as "unix:/run/kvd.sock" or
// "ipv4:10.0.0.1:7101,10.0.0.2:7101", is only trimmed.
StatusOr<std::string> ParseEndpoint(std::string_view text);

// Splits a list at commas, semicolons and white space, without parsing its items.
std::vector<std::string> SplitAddressList(std::string_view text);

// Whether `text` has the form ":port".
bool OmitsHost(std::string_view text);

// Whether a parsed address stands for all interfaces: "0.0.0.0:port" or "[::]:port".
bool IsWildcardAddress(std::string_view address);

}  // namespace flotilla
