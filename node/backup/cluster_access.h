// ClusterAccess: the retry policy of backups and restores, on top of LocalClient. Each request is
// repeated through leader changes, splits and merges, until it has failed for a minute or its
// operation is aborted. Backup strand.
#pragma once

#include <functional>
#include <memory>

#include "base/random.h"
#include "base/task.h"
#include "node/backup/operation.h"
#include "shard/admin/admin.h"
#include "shard/directory/editor.h"
#include "shard/local/local_client.h"

namespace flotilla {

// Whether repeating the request cannot help.
bool IsFinalForBackup(const Status& status);

class ClusterAccess {
 public:
  // The pointers outlive this object.
  struct World {
    const LocalClient* client = nullptr;
    TaskScope* scope = nullptr;
    Admin* admin = nullptr;
    Directory* directory = nullptr;
  };
  ClusterAccess(const World& world, std::uint64_t seed);

  MonoTime Now() const { return world_.client->Now(); }
  TaskScope& scope() const { return *world_.scope; }
  DirectoryEditor& editor() { return editor_; }
  std::shared_ptr<const DirectoryImage> image() const { return world_.client->image(); }
  // Never zero.
  std::uint64_t RandomId() { return random_.Next() | 1; }

  // One attempt. If it times out, the error names the shard and the state of its replicas.
  Task<GatewayAnswer> Ask(GatewayCall call);
  // `make_call` is called for each attempt. The call must be idempotent.
  Task<GatewayAnswer> Call(BackupOperation* operation, std::function<GatewayCall()> make_call);
  Task<StatusOr<kv::ExportPage>> Export(BackupOperation* operation, kv::ExportRequest request);
  Task<StatusOr<Timestamp>> TakeTimestamp(BackupOperation* operation);
  Task<Status> ProbeShardsToReplace(BackupOperation* operation, std::string keyspace);
  // Waits until no keyspace is between the drop of its predecessor and its own publication.
  Task<Status> AwaitReplacements(BackupOperation* operation);
  // Makes the oracle's later timestamps exceed `floor`.
  Task<Status> RaiseTime(BackupOperation* operation, Timestamp floor);
  // Returns once image() has every change from before the call.
  Task<Status> Refresh(BackupOperation* operation);
  // `change` must give an empty edit, or the same one, if an earlier attempt has taken effect.
  Task<Status> Edit(BackupOperation* operation, DirectoryEditor::Change change);

  // The state of one retry loop.
  struct Retries {
    MonoTime first_attempt;
    Backoff backoff;
  };
  Retries BeginRetries() const;
  // Waits before the next attempt and returns OK, or returns the error that ends the attempts.
  Task<Status> BackOff(BackupOperation* operation, Status failure, Retries* retries) const;

 private:
  Task<Status> ExplainTimeout(GroupId group, Status timeout) const;

  const World world_;
  Random random_;
  DirectoryEditor editor_;
};

}  // namespace flotilla
