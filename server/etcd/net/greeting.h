// Tells gRPC from HTTP/1 by the first bytes that a client sends, with or without TLS.
#pragma once

#include <cstddef>
#include <string_view>

namespace flotilla::etcd {

// How many bytes IsGrpc() needs, as far as the first ones tell. `first` is not empty.
std::size_t GreetingBytes(std::string_view first);
// Over TLS, a gRPC client is one that offers HTTP/2 but not HTTP/1.1.
bool IsGrpc(std::string_view greeting);

}  // namespace flotilla::etcd
