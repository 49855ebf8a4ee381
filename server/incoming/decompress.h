// gRPC would decompress requests without a bound, on threads that all clients and peers share. So
// the servers turn that off, and use this.
#pragma once

#include <grpcpp/support/byte_buffer.h>
#include <grpcpp/support/status.h>

#include <cstddef>
#include <string>
#include <string_view>

#include "base/status.h"

namespace flotilla {

// A request that expands to more is left to a separate thread.
inline constexpr std::size_t kInlineExpansionBytesMax = 32 << 10;

// Expands gzip or deflate. RESOURCE_EXHAUSTED if the result exceeds `bytes_max`, and INTERNAL if
// the input is corrupt.
StatusOr<std::string> Inflate(std::string_view compressed, std::size_t bytes_max);

// The buffer that `message` owns, or null. There is no accessor, but gRPC asserts this layout.
inline grpc_byte_buffer*& CoreBufferOf(grpc::ByteBuffer& message) {
  static_assert(sizeof message == sizeof(void*));
  return reinterpret_cast<grpc_byte_buffer*&>(message);
}

// Expands a received message in place, as Inflate() does. An uncompressed message stays as it is,
// and so does one that causes an error.
grpc::Status DecompressRequest(grpc::ByteBuffer& message, std::size_t bytes_max);

}  // namespace flotilla
