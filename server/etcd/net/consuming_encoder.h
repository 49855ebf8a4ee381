// Encodes a large message without holding it twice. Any thread.
#pragma once

#include <google/protobuf/message.h>
#include <grpcpp/support/slice.h>

#include <cstddef>
#include <vector>

namespace flotilla::etcd {

// Encodes into one slice. `bytes` is what the message's ByteSizeLong() has just returned.
grpc::Slice EncodeWithCachedSizes(const google::protobuf::Message& message, std::size_t bytes);

// Appends the encoding to `slices`. It frees the nested messages of a large message as it goes, so
// `message` is then unspecified. Their fields come first, which the wire format allows.
void EncodeConsuming(google::protobuf::Message& message, std::vector<grpc::Slice>& slices);

}  // namespace flotilla::etcd
