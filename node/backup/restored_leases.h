// RestoredLeases: the leases of a backup, which it holds in memory. It tells which keys belong to
// them, and gives them to the cluster after those keys have been ingested.
//
// Backup strand.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "archive/catalog.h"
#include "kv/format/row_block.h"
#include "node/backup/cluster_access.h"
#include "shard/api/leases.h"

namespace flotilla {

class RestoredLeases {
 public:
  // A keyspace of the cluster that is restored from one of the backup.
  struct Target {
    kv::KeyspaceId id{0};
    LeaseSpace saved_space = {};
    LeaseSpace space = {};

    // The lease that etcd's clients know by the same id here as they knew this one in the backup.
    LeaseId Translate(LeaseId saved) const { return space.ToStored(saved_space.FromStored(saved)); }
  };
  struct Options {
    // By the ids in the backup.
    std::map<kv::KeyspaceId, Target> keyspaces = {};
    // A lease that the cluster lacks is granted. Otherwise it has ended, and its keys are deleted.
    bool grant = true;
    // Leases without keys in those keyspaces are granted too. Those of a tenant always are.
    bool all = false;
  };

  // The pointers outlive the tasks.
  RestoredLeases(ClusterAccess* cluster, BackupOperation* operation, Leases* leases)
      : cluster_(cluster), operation_(operation), service_(leases) {}

  // Reads the runs of @leases.
  Task<Status> Load(std::vector<const archive::Run*> runs, Timestamp as_of);
  // The lease of a put in the backup, or zero. Nothing if that lease has ended.
  std::optional<LeaseId> LeaseOf(kv::KeyspaceId source, const kv::BlockRow& row) const;
  // It can be repeated.
  Task<Status> Install(Options options);

 private:
  struct Lease {
    // Absent if it has ended.
    std::optional<LeaseInfo> info;
    // Where it may have keys.
    std::set<kv::KeyspaceId> keyspaces;
  };

  // Returns false if the row is malformed.
  bool Add(const kv::BlockRow& row);
  // One task for the lease itself if it is needed, and one for each copy in another space.
  void PlanInstall(const Lease& lease, const Options& options, std::vector<Task<Status>>& tasks);
  Task<Status> InstallOne(LeaseInfo lease, std::vector<kv::KeyspaceId> keyspaces, bool grant);
  Task<Status> Grant(LeaseInfo lease);
  // A failed condition is no error.
  Task<Status> Write(Bytes command);

  ClusterAccess* const cluster_;
  BackupOperation* const operation_;
  Leases* const service_;
  std::map<LeaseId, Lease> leases_;
  // What transactions have attached: by version, and then by encoded key.
  std::map<Timestamp, std::map<std::string, LeaseId>> attachments_;
};

}  // namespace flotilla
