// Encodes a large message without holding it twice. Any thread.
#pragma once

#include <google/protobuf/message.h>
#include <grpcpp/support/slice.h>

#include <vector>

namespace flotilla::etcd {

// Appends the encoding to `slices`.
void EncodeToSlices(const google::protobuf::Message& message, std::vector<grpc::Slice>& slices);

// The same, but it frees the nested messages of a large message as it goes, so `message` is then
// unspecified. Their fields come first, which the wire format allows.
void EncodeConsuming(google::protobuf::Message& message, std::vector<grpc::Slice>& slices);

}  // namespace flotilla::etcd
