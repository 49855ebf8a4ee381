// Encodes a large message without holding it twice. Any thread.
#pragma once

#include <google/protobuf/message.h>

#include "absl/strings/cord.h"

namespace flotilla::etcd {

void AppendEncoded(const google::protobuf::Message& message, absl::Cord& out);

// The same, but it frees the nested messages of a large message as it goes, so `message` is then
// unspecified. Their fields come first, which the wire format allows.
void EncodeConsuming(google::protobuf::Message& message, absl::Cord& out);

}  // namespace flotilla::etcd
