// LeaseSpans: the spans in which commands may have attached keys to one lease. It seals them when
// the lease has ended, and lists those keys. node/lease/README.md has the protocol.
//
// On the strand of its scope. It must outlive its tasks.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include "base/task.h"
#include "shard/local/local_client.h"
#include "shard/txn/attachments.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {

class LeaseSpans {
 public:
  LeaseSpans(const LocalClient* client, LeaseId lease, MonoTime deadline)
      : client_(client), lease_(lease), deadline_(deadline) {}

  // Reads the spans from the keyspace @leases. Call it first.
  Task<Status> Load(kv::KeyspaceId leases);
  const std::vector<std::string>& rows() const { return rows_; }

  // Afterwards no command attaches a key. `ended` is the version of the lease's ending row.
  Task<Status> Seal(Timestamp ended) const;
  // Some of the keys may have been detached by a commit that is not resolved yet. It has its own
  // deadline, because a large lease is listed long after Load().
  Task<StatusOr<std::vector<Attachment>>> ListKeys(std::size_t limit, MonoTime deadline) const;

 private:
  const LocalClient* const client_;
  const LeaseId lease_;
  const MonoTime deadline_;
  std::vector<std::string> rows_;
  // In order, and without overlaps.
  std::vector<LeaseSpan> spans_;
};

// Returns the id of @leases, or nothing if no lease was ever granted. The first may have been
// granted through another node, so it refreshes the directory before it returns nothing.
Task<StatusOr<std::optional<kv::KeyspaceId>>> FindLeaseKeyspace(const LocalClient* client,
                                                                MonoTime deadline);

// Call it before reporting that these leases, whose state rows were absent, have ended. It returns
// once no later put can name them. If a shard is down, that takes kv::kRegistrationValidMs.
Task<Status> ConfirmLeasesEnded(const LocalClient* client, std::vector<LeaseId> ids,
                                MonoTime deadline);

}  // namespace flotilla
