// `kvctl import --from-etcd` and `--from-etcd-snapshot` (docs/etcd-migration.md): their checks, dry
// run and report.
#pragma once

#include <optional>
#include <string>

#include "base/tls.h"
#include "cmd/kvctl/cli/session.h"

namespace flotilla::kvctl {

struct EtcdImportFlags {
  // At most one of these two is present.
  std::optional<std::string> endpoints;
  std::optional<std::string> snapshot;
  bool skip_hash_check = false;
  TlsFiles tls;
  std::string user;
  std::string password_file;
  bool follow = false;
  bool replace = false;
  // Copies the snapshot's users and roles instead of its keys.
  bool users = false;
};

// Prints the result or the error, and sets the session's exit code.
void ImportFromEtcd(Session& session, const EtcdImportFlags& flags, bool dry_run);

}  // namespace flotilla::kvctl
