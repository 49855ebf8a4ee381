// Converts KeyMetadata to and from its message.
#pragma once

#include "flotilla/internal/forwarding.pb.h"
#include "kv/types/key_metadata.h"

namespace flotilla {

inline void WriteKeyMetadata(const kv::KeyMetadata& metadata, internal::PutMetadata& out) {
  out.set_created(metadata.created.value());
  out.set_updates(metadata.updates);
  out.set_lease(metadata.lease);
}

inline kv::KeyMetadata ReadKeyMetadata(const internal::PutMetadata& in) {
  return {.created = Timestamp(in.created()), .updates = in.updates(), .lease = in.lease()};
}

}  // namespace flotilla
