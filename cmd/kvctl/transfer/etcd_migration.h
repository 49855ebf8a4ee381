// The phases of an import from etcd: the copy, following, and the cut-over.
#pragma once

#include <cstdint>

#include "cmd/kvctl/cli/session.h"
#include "cmd/kvctl/transfer/etcd_mirror.h"
#include "cmd/kvctl/transfer/etcd_source.h"

namespace flotilla::kvctl {

struct EtcdImportResult {
  // The keyspace equals this revision of etcd, which `counts` describes.
  std::int64_t source_revision = 0;
  EtcdCounts counts = {};
  std::uint64_t leases = 0;
  // The events that were applied from etcd's watch.
  std::uint64_t changes = 0;
  // etcd had a later revision at the end.
  bool source_changed = false;
};

// Copies the source. If `followed` is not null, it must be the source. Its changes are then applied
// until SIGINT or SIGTERM, after which the import catches up and verifies. A signal before the
// first copy is complete gives CANCELLED. Main thread.
StatusOr<EtcdImportResult> MigrateEtcd(Session& session, EtcdData& source,
                                       client::Client& destination, EtcdLeases& leases,
                                       EtcdSource* followed);

}  // namespace flotilla::kvctl
