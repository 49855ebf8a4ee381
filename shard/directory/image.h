// DirectoryImage: the directory in memory, for whoever asks where things are.
//
// Purpose: every node and client routes by one, the directory's leader plans by one. It is made of
// the directory's rows and follows them batch by batch; a batch is whole or absent.
//
// Copies share their shards until a batch changes one. The oracle moves its window several times a
// second, and the copy that every node then makes must not cost more with more shards.
//
// Pure data; the owner locks.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/status.h"
#include "shard/directory/codec.h"

namespace flotilla {

class DirectoryImage {
 public:
  // One atomic batch. DATA_DAMAGED names a row that cannot be read; the error is VERSION_MISMATCH
  // instead if the batch also sets a cluster version that this binary does not support. Nothing has
  // changed after an error. A batch with a shard's row invalidates all pointers to shards.
  Status Apply(const std::vector<kv::RowChange>& batch, Timestamp at);

  // Of the newest batch.
  Timestamp version() const { return version_; }

  const KeyspaceDescriptor* Find(kv::KeyspaceId keyspace) const;
  const KeyspaceDescriptor* FindKeyspace(std::string_view name) const;
  // Its id is kv::kDefaultKeyspace only until it is replaced.
  const KeyspaceDescriptor* FindDefault() const { return FindKeyspace("default"); }
  const ShardDescriptor* Find(GroupId group) const;
  const NodeRecord* Find(NodeId node) const;
  const JobRecord* Find(JobId job) const;

  // The shard that holds the key; null where there is no keyspace.
  const ShardDescriptor* Locate(std::string_view encoded_key) const;
  // The shard that holds what lies just below the key, which may be an end.
  const ShardDescriptor* LocateBelow(std::string_view encoded_key) const;
  // Those that hold a part of [start, end), in their order.
  std::vector<const ShardDescriptor*> Overlapping(std::string_view start,
                                                  std::string_view end) const;

  const std::map<kv::KeyspaceId, KeyspaceDescriptor>& keyspaces() const { return keyspaces_; }
  const std::map<GroupId, ShardDescriptor>& shards() const { return shards_->by_group; }
  const std::map<NodeId, NodeRecord>& nodes() const { return nodes_; }
  const std::map<JobId, JobRecord>& jobs() const { return jobs_; }
  const Counters& counters() const { return counters_; }
  // The row of counters() exactly as it is stored, in either format. Edits are conditional on it.
  const std::string& stored_counters() const { return stored_counters_; }
  TimestampWindow window() const { return window_; }
  ClusterVersion cluster_version() const { return active_.version; }
  const RecoveryRecord& recovery() const { return recovery_; }
  // Null until the first change of users or roles.
  const std::shared_ptr<const internal::AccessPolicy>& access() const { return access_; }
  // Null until its first change. See roster.h.
  const std::shared_ptr<const internal::Roster>& roster() const { return roster_; }

  // True if both images refer to the very same shard descriptors. It takes constant time, and may
  // be false although the descriptors are equal.
  bool SharesShardsWith(const DirectoryImage& other) const { return shards_ == other.shards_; }

  // The group's own, or its keyspace's. kSync: of the directory's group, and of one that is not
  // known, or not yet.
  ReplicationPolicy ReplicationOf(GroupId group) const;

  // INTERNAL, and what is wrong, unless the shards of every keyspace hold each of its keys once.
  Status CheckTiling() const;

 private:
  struct ShardTable {
    void Put(ShardDescriptor row);
    void Erase(GroupId group);

    std::map<GroupId, ShardDescriptor> by_group;
    std::map<std::string, GroupId, std::less<>> by_start;
  };

  void Put(KeyspaceDescriptor row);
  void Put(NodeRecord row);
  void Put(JobRecord row);
  void Put(Counters row) { counters_ = row; }
  void Put(TimestampWindow row) { window_ = row; }
  void Put(ActiveVersion row) { active_ = row; }
  void Put(RecoveryRecord row) { recovery_ = std::move(row); }
  void Put(AccessRecord row) { access_ = std::move(row.policy); }
  void Put(RosterRecord row) { roster_ = std::move(row.roster); }
  void Erase(const RowId& id);
  void EraseName(const KeyspaceDescriptor& keyspace);

  Timestamp version_;
  std::map<kv::KeyspaceId, KeyspaceDescriptor> keyspaces_;
  std::map<std::string, kv::KeyspaceId, std::less<>> keyspaces_by_name_;
  std::shared_ptr<const ShardTable> shards_ = std::make_shared<const ShardTable>();
  std::map<NodeId, NodeRecord> nodes_;
  std::map<JobId, JobRecord> jobs_;
  Counters counters_;
  std::string stored_counters_;
  TimestampWindow window_;
  ActiveVersion active_;
  RecoveryRecord recovery_;
  std::shared_ptr<const internal::AccessPolicy> access_;
  std::shared_ptr<const internal::Roster> roster_;
};

}  // namespace flotilla
