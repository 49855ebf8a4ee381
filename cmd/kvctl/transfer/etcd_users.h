// `kvctl import --from-etcd-snapshot --users` (docs/etcd-migration.md).
#pragma once

#include <string>

#include "archive/etcd/snapshot_reader.h"
#include "cmd/kvctl/cli/session.h"

namespace flotilla::kvctl {

// Prints the result. The roles' permissions become grants in `keyspace`.
Status ImportEtcdUsers(Session& session, const archive::EtcdSnapshot& snapshot,
                       const std::string& keyspace, bool dry_run);

}  // namespace flotilla::kvctl
