// Removes from listings the keys that a user may not read. The functions are pure.
#pragma once

#include "flotilla/v1/cluster.pb.h"
#include "flotilla/v1/directory.pb.h"
#include "flotilla/v1/transactions.pb.h"
#include "node/auth/rights.h"
#include "shard/directory/image.h"

namespace flotilla {

// These three return false if the row is not for this user at all.
bool Redact(const auth::Rights& rights, const DirectoryImage& image, v1::Shard& shard);
bool Redact(const auth::Rights& rights, v1::Lock& lock);
bool Redact(const auth::Rights& rights, v1::Deadlock& deadlock);

// Leaves only what the user can route by. Shards that it may not see are reported as erased.
void Redact(const auth::Rights& rights, const DirectoryImage& image,
            v1::WatchDirectoryResponse& change);

// A page of lost writes is of no use with gaps, so it is allowed whole or not at all.
bool Administers(const auth::Rights& rights, const v1::ReadLostWritesResponse& page);

}  // namespace flotilla
