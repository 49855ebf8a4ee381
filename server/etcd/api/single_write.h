// The transactions that are one conditional write, and so need no reads before their commit. Most
// are: plain puts and deletions, Kubernetes' updates, and entering the queue of a lock.
#pragma once

#include <memory>
#include <optional>

#include "server/etcd/api/backend.h"

namespace flotilla::etcd {

struct SingleWrite {
  // It points into the request.
  kv::CommandView command;
  std::shared_ptr<WriteGuards> guards = nullptr;
};

// The writes of the `success` branch, with conditions that hold exactly if the comparisons do.
std::optional<SingleWrite> AsSingleWrite(const pb::TxnRequest& request, const Keyspace& keyspace,
                                         const DirectoryImage& image);

}  // namespace flotilla::etcd
