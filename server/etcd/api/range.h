// Range requests: filters, order, limit and count. Lane's strand.
#pragma once

#include "server/etcd/api/snapshot.h"

namespace flotilla::etcd {

// How the keys of a range in key order leave. Except with kWhole, the response keeps only the last.
enum class Delivery : std::uint8_t {
  kWhole,
  // As the messages of a RangeStream.
  kStream,
  // Through Call::Prepend().
  kParts,
  // The same, as the previous values of a DeleteRangeResponse.
  kDeletedParts,
};

// It leaves the header to the caller, and ignores the request's revision.
Task<Status> ReadRange(const Snapshot* snapshot, const pb::RangeRequest* request,
                       pb::RangeResponse* response, Delivery delivery = Delivery::kWhole);
// The timestamp of a revision that is neither in the future nor compacted.
Task<StatusOr<Timestamp>> CheckRevision(Context* context, Timestamp present, std::int64_t revision);
// Like ReadRange(), at the request's revision, which must be positive.
Task<Status> ReadPastRange(Context* context, Timestamp present, const pb::RangeRequest* request,
                           pb::RangeResponse* response, Delivery delivery = Delivery::kWhole);

}  // namespace flotilla::etcd
