// `kvctl import --from-etcd` (docs/etcd-migration.md): its checks, its dry run and its report.
#pragma once

#include <optional>
#include <string>

#include "base/tls.h"
#include "cmd/kvctl/cli/session.h"

namespace flotilla::kvctl {

struct EtcdImportFlags {
  // Absent if a file is imported.
  std::optional<std::string> endpoints;
  TlsFiles tls;
  std::string user;
  std::string password_file;
  bool follow = false;
  bool replace = false;
};

// Prints the result or the error, and sets the session's exit code.
void ImportFromEtcd(Session& session, const EtcdImportFlags& flags, bool dry_run);

}  // namespace flotilla::kvctl
