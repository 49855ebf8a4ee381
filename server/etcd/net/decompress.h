// gRPC would decompress requests without a bound, on threads that all clients and peers share. So
// the server of the etcd API turns that off, and uses this.
#pragma once

#include <grpcpp/support/byte_buffer.h>

#include <cstddef>

#include "base/status.h"

namespace flotilla::etcd {

// Does nothing unless the received message is compressed. After an error it is unchanged.
// RESOURCE_EXHAUSTED if the result exceeds `bytes_max`, and INTERNAL if it is corrupt.
Status DecompressRequest(grpc::ByteBuffer& message, std::size_t bytes_max);

}  // namespace flotilla::etcd
