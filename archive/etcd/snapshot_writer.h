// EtcdSnapshotWriter: produces a snapshot that etcd restores. Not thread-safe. Calls block.
//
// Add all leases, then all keys. Call Measure() until it returns true, and then Read() until it
// returns nothing. Each call does a bounded amount of work, so the caller can stop between them.
// The keys wait in a temporary file, and only the ids and TTLs of the leases stay in memory.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "archive/etcd/bolt_writer.h"
#include "archive/etcd/revision_sorter.h"
#include "archive/etcd/sha256.h"
#include "base/types.h"
#include "etcd/auth.pb.h"
#include "etcd/mvcc.pb.h"

namespace flotilla::archive {

// Users and roles are sorted by name.
struct EtcdAccounts {
  bool enabled = false;
  std::vector<authpb::User> users = {};
  std::vector<authpb::Role> roles = {};
};

class EtcdSnapshotWriter {
 public:
  struct Options {
    // For the temporary file.
    std::string directory;
    // etcd resumes from this revision, and treats earlier ones as compacted.
    std::int64_t revision = 1;
    Timestamp revision_origin = {};
    EtcdAccounts accounts = {};
    std::size_t sort_bytes = 16 << 20;
  };

  static StatusOr<std::unique_ptr<EtcdSnapshotWriter>> Open(const Options& options);

  void AddLease(std::int64_t id, std::int64_t ttl_seconds) {
    leases_[static_cast<std::uint64_t>(id)] = ttl_seconds;
  }
  // Returns a lease for the keys that expire by themselves after this time, which etcd lacks.
  std::int64_t LeaseForTtl(std::int64_t ttl_seconds);
  // In any order. A lease that was not added has ended, so it gets the shortest TTL.
  Status Add(const mvccpb::KeyValue& pair);

  // The file starts with its size, so a first pass computes that. Returns true once it is done.
  StatusOr<bool> Measure();
  // The next piece of the file. As with etcd, the last piece is the hash alone.
  StatusOr<std::string> Read();
  // What Read() has not returned yet, without the hash.
  std::uint64_t remaining_bytes() const { return remaining_bytes_; }

 private:
  // The state of one pass over the content.
  struct Pass {
    enum class Stage : std::uint8_t { kStart, kKeys, kLeases, kDone };

    Stage stage = Stage::kStart;
    BoltWriter file = {};
    RevisionSorter::Record record = {};
    std::uint64_t sub_revision = 0;
    std::map<std::uint64_t, std::int64_t>::const_iterator lease = {};
  };

  EtcdSnapshotWriter(Options options, std::unique_ptr<RevisionSorter> keys)
      : options_(std::move(options)), keys_(std::move(keys)) {}

  // Continues the pass until it has output for one piece, or is done.
  Status Fill();
  Status Start();
  Status WriteNextKey();
  void WriteNextLease();
  void WriteRest();

  const Options options_;
  const std::unique_ptr<RevisionSorter> keys_;
  // TTLs by id, in the order of the file.
  std::map<std::uint64_t, std::int64_t> leases_;
  std::map<std::int64_t, std::uint64_t> leases_by_ttl_;
  Pass pass_;
  std::uint64_t remaining_bytes_ = 0;
  Sha256 hash_;
  bool hash_read_ = false;
};

}  // namespace flotilla::archive
