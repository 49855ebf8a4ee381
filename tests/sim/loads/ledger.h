// Ledger: the workload and the checker for a disaster. It writes each key once, alone or in a
// transaction across keyspaces, and remembers what was acknowledged. After a recovery it reads all
// keys, and compares what is missing with the report.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "flotilla/internal/recovery.pb.h"
#include "shard/api/transactions.h"
#include "tests/sim/loads/roamer.h"

namespace flotilla::sim {

class Ledger {
 public:
  Ledger(EventLoop* loop, SimCluster* cluster, std::uint64_t seed);

  void Start(std::vector<kv::KeyspaceId> keyspaces);
  void End() { roamer_.End(); }
  // No report excuses the loss of a write that begins after this call.
  void NoteDisaster();

  // Reads every key that was ever written, until read_all().
  void ReadAll();
  bool read_all() const { return unread_ == 0; }
  // After read_all(). Returns what is wrong, or an empty string.
  std::string Check(const internal::RecoveryReport& report) const;

  // Acknowledged keys that are missing.
  std::uint64_t lost() const;
  // The newest version from before the disaster that can still be read.
  Timestamp NewestSurvivingVersion() const;

 private:
  struct Key {
    kv::KeyspaceId keyspace;
    std::string name;
    // From the latest read; zero if the key is missing.
    Timestamp version = {};
    // An earlier ReadAll() has found it.
    bool seen = false;
  };
  struct Entry {
    std::vector<Key> keys;
    bool after_disaster = false;
    bool acknowledged_before = false;
    kv::TxnId txn = {};
    // Zero unless it was acknowledged.
    Timestamp commit = {};
  };

  void Write();
  void Commit(int node, Entry* entry, const std::shared_ptr<Transaction>& txn);
  void Read(Key* key);
  static std::string CheckEntry(const Entry& entry, const internal::RecoveryReport& report);

  SimCluster* const cluster_;
  Roamer roamer_;
  std::vector<kv::KeyspaceId> keyspaces_;
  std::vector<std::unique_ptr<Entry>> entries_;
  bool after_disaster_ = false;
  std::size_t unread_ = 0;
};

}  // namespace flotilla::sim
