// Carries users and roles from etcd's snapshots into the policy, and back. Any thread.
#pragma once

#include <string>

#include "archive/etcd/snapshot_writer.h"
#include "flotilla/v1/auth.pb.h"
#include "server/etcd/api/accounts.h"
#include "server/v1/codec/auth_codec.h"

namespace flotilla::etcd::accounts {

// What etcd's clients see of the policy. A password that etcd cannot check is left out.
archive::EtcdAccounts Export(const Policy& policy, const std::string& keyspace);

// See Auth.ImportEtcdUsers. No user may have one of `node_names`. An error names the users and
// roles, and leaves the policy partly changed.
StatusOr<ImportedAccounts> Import(const v1::ImportEtcdUsersRequest& request,
                                  const std::string& node_names, Policy& policy);

}  // namespace flotilla::etcd::accounts
