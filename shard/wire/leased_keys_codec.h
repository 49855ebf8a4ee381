// Converts the listing of a lease's keys to and from its messages.
#pragma once

#include "flotilla/internal/forwarding.pb.h"
#include "kv/types/leases.h"

namespace flotilla {

inline void ToMessage(const kv::LeasedKeysRequest& request, internal::LeasedKeysSpan& out) {
  out.set_lease(request.lease);
  out.set_start(request.start);
  out.set_end(request.end);
}

inline bool FromMessage(const internal::LeasedKeysSpan& in, kv::LeasedKeysRequest& request) {
  request = {.lease = in.lease(), .start = in.start(), .end = in.end()};
  return request.start < request.end;
}

inline void ToMessage(const kv::LeasedKeysPage& page, internal::LeasedKeysPage& out) {
  out.mutable_keys()->Assign(page.keys.begin(), page.keys.end());
  out.set_resume(page.resume);
}

inline kv::LeasedKeysPage FromMessage(const internal::LeasedKeysPage& in) {
  return {.keys = {in.keys().begin(), in.keys().end()}, .resume = in.resume()};
}

}  // namespace flotilla
