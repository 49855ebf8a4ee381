// An element of two bytes on the wire takes a hundred once it is parsed. So the elements of a large
// message are counted first.
#pragma once

#include <google/protobuf/descriptor.h>
#include <grpcpp/support/byte_buffer.h>

#include <cstddef>

namespace flotilla {

// Whether the repeated and unknown fields, at any depth, have more than `count_max` elements. A
// malformed message counts up to its error.
bool HasTooManyElements(grpc::ByteBuffer& message, const google::protobuf::Descriptor& type,
                        std::size_t count_max);

}  // namespace flotilla
