// Simulation: one run of one seed: workload, faults, then healing and the checkers.
#pragma once

#include <cstdint>
#include <cstdio>
#include <string>

#include "base/clock.h"

namespace flotilla::sim {

struct SimulationOptions {
  std::uint64_t seed = 1;
  int nodes = 3;
  // Many shards instead of one.
  bool sharded = false;
  Duration time = std::chrono::seconds(60);
  bool faults = true;
  // The scenario of disaster.h instead of the usual one.
  bool disaster = false;
  // Likewise, the scenario of progress.h.
  bool progress = false;
  // The nodes' logs go to standard error.
  bool verbose = false;
  // Every event, for finding where two runs part; null: none.
  std::FILE* trace_file = nullptr;
};

// How often rare paths were taken.
struct RareEvents {
  std::uint64_t leaders = 0;             // terms that had one
  std::uint64_t timestamps = 0;          // questions to the oracle that were answered
  std::uint64_t rejections = 0;          // of entries that did not fit
  std::uint64_t snapshots = 0;           // announced to followers
  std::uint64_t member_changes = 0;      // seen through
  std::uint64_t stopped_themselves = 0;  // nodes whose disk failed them
  std::uint64_t refused_for_room = 0;    // writes on a full disk
  std::uint64_t jobs = 0;                // on shards, done
  std::uint64_t passes = 0;              // over all markers
  std::uint64_t snapshot_reads = 0;      // as of a timestamp, compared with one before
  std::uint64_t transactions = 0;        // committed
  std::uint64_t totals = 0;              // of all accounts, at one moment
  std::uint64_t lists = 0;               // transactions on lists, committed
  std::uint64_t loose_writes = 0;        // acknowledged ahead of the quorum, or not long after
  std::uint64_t lost_writes = 0;         // of them, with their leader
  std::uint64_t loose_leaders = 0;       // of shards that replicate asynchronously, killed
  std::uint64_t vacuums = 0;             // of a group on a node
  std::uint64_t collected = 0;           // versions
  std::uint64_t long_reads = 0;          // of a transaction that lasts
  std::uint64_t follower_reads = 0;      // of the newest, of sessions, and bounded
  std::uint64_t rebuilt_shards = 0;      // by a recovery
  std::uint64_t cut_transactions = 0;    // that a recovery has decided
  std::uint64_t reported_losses = 0;     // acknowledged writes that a disaster has taken
  std::uint64_t drills = 0;              // broken links and copies of nodes
  std::uint64_t restores = 0;            // that were compared with a snapshot
  std::uint64_t backup_totals = 0;       // backups in which the bank was checked
  std::uint64_t complete_checks = 0;     // of all replicas of a group
  std::uint64_t partial_checks = 0;      // of some of them
  std::uint64_t feed_events = 0;         // changes and snapshot rows that watches received
  std::uint64_t feed_resumptions = 0;    // watches that resumed on a new stream
  std::uint64_t feed_comparisons = 0;    // mirrors compared with a snapshot
  std::uint64_t expired_leases = 0;      // leases that were left to expire
  std::uint64_t revoked_leases = 0;      // leases that were revoked
  std::uint64_t fenced_writes = 0;       // fenced writes that committed
  std::uint64_t fenced_off = 0;          // fenced writes that failed with LOCK_LOST
  std::uint64_t etcd_requests = 0;
  std::uint64_t etcd_progress = 0;  // responses to progress requests
  std::uint64_t etcd_hashes = 0;    // pairs of hashes of one revision
  std::uint64_t learners = 0;       // announced through etcd's API, and then started
  std::uint64_t promotions = 0;     // of such learners
  std::uint64_t etcd_removals = 0;  // of started members, acknowledged by etcd's API
  std::uint64_t etcd_alarms = 0;    // raised, listed and disarmed
  std::uint64_t tenant_requests = 0;
  std::uint64_t quota_cycles = 0;  // from a refusal to the next put that succeeds

  RareEvents& operator+=(const RareEvents& other);
};

struct SimulationResult {
  // Empty when all is well; otherwise what must not happen.
  std::string failure;
  std::uint64_t trace_hash = 0;
  std::uint64_t events = 0;
  std::uint64_t operations = 0;
  std::uint64_t answered = 0;
  Duration time{0};  // virtual, with that of healing
  RareEvents rare;
};

SimulationResult RunSimulation(const SimulationOptions& options);

}  // namespace flotilla::sim
