// Range requests: filters, order, limit and count. Front end's strand.
#pragma once

#include "server/etcd/api/snapshot.h"

namespace flotilla::etcd {

// Both leave the header to the caller. The first ignores the request's revision.
Task<Status> ReadRange(const Snapshot* snapshot, const pb::RangeRequest* request,
                       pb::RangeResponse* response);
// Reads at the request's revision, which must be positive.
Task<Status> ReadPastRange(Context* context, Timestamp present, const pb::RangeRequest* request,
                           pb::RangeResponse* response);

}  // namespace flotilla::etcd
