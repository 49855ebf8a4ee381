// gRPC would decompress requests without a bound, on threads that all clients and peers share. So
// the servers turn that off, and use this.
#pragma once

#include <grpcpp/support/byte_buffer.h>
#include <grpcpp/support/status.h>

#include <cstddef>

namespace flotilla {

// The buffer that `message` owns, or null. There is no accessor, but gRPC asserts this layout.
inline grpc_byte_buffer*& CoreBufferOf(grpc::ByteBuffer& message) {
  static_assert(sizeof message == sizeof(void*));
  return reinterpret_cast<grpc_byte_buffer*&>(message);
}

// Does nothing unless the received message is compressed. After an error it is unchanged.
// RESOURCE_EXHAUSTED if the result exceeds `bytes_max`, and INTERNAL if it is corrupt.
grpc::Status DecompressRequest(grpc::ByteBuffer& message, std::size_t bytes_max);

}  // namespace flotilla
