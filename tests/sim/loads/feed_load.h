// FeedLoad: watches the keys that the other workloads write, and a few keys of its own, which it
// puts with and without TTLs and deletes, in several shards at once.
//
// Each watch lasts some seconds and moves between nodes. FeedMirror checks its updates. This class
// compares the mirrors with snapshot reads, and checks that a watch from now starts below all later
// writes, and that only a watch behind the retention ends with TIMESTAMP_TOO_OLD.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "tests/sim/loads/feed_client.h"
#include "tests/sim/loads/node_caller.h"

namespace flotilla::sim {

class FeedLoad {
 public:
  struct Options {
    std::vector<kv::KeyspaceId> keyspaces;
    // The keyspace of LossWatch, which may lose acknowledged writes. Zero if there is none.
    kv::KeyspaceId async_keyspace = {};
    // The shortest retention that the keyspace may have had so far.
    std::function<Duration(kv::KeyspaceId)> retention_min;
  };

  FeedLoad(EventLoop* loop, SimCluster* cluster, std::uint64_t seed);

  void Start(Options options);
  // Each watch must reach a fresh timestamp and pass a complete comparison, and then ends.
  void End() { ended_ = true; }
  bool idle() const { return caller_.idle(); }

  // A disaster rewrites history, so nothing is compared until the recovery has finished. A watch
  // that continues past `finished` must be right.
  void NoteDisaster() { stable_from_ = Timestamp(UINT64_MAX); }
  void NoteRecovery(Timestamp finished) { stable_from_ = finished; }

  std::uint64_t events() const { return events_; }
  std::uint64_t resumptions() const { return resumptions_; }
  std::uint64_t comparisons() const { return comparisons_; }
  const std::string& failure() const { return caller_.failure(); }
  // The watches that have not ended, for a run that makes no progress.
  std::string Describe() const;

 private:
  struct AcknowledgedPut {
    kv::KeyspaceId keyspace;
    std::string key;
    Timestamp version;
  };

  Task<> RunWriter();
  Task<StatusOr<Timestamp>> Write(std::vector<TxnMutation> mutations);
  Task<> RunWatcher(int number);
  // Returns once the watches are old enough, or have reached a fresh timestamp after End().
  Task<> Follow(FeedClient* client);
  void Receive(FeedClient& client);

  kv::KeyspaceId AnyKeyspace();
  WatchRange AnyRange();
  std::vector<WatchSpec> AnyWatches(NodeCaller::Target target);

  // Compares one page, or with `whole` all rows. It returns false if it should be tried again.
  Task<bool> Compare(FeedMirror* mirror, bool whole);
  Task<> CheckStart(WatchRange range, Timestamp start);
  Task<> CheckTooOld(std::string watch, kv::KeyspaceId keyspace, Timestamp checkpoint);

  Options options_;
  bool ended_ = false;
  // History before this timestamp may have been lost in a disaster.
  Timestamp stable_from_;
  // The load's own puts in synchronous keyspaces.
  std::vector<AcknowledgedPut> puts_;
  std::uint64_t next_value_ = 1;
  std::uint64_t events_ = 0;
  std::uint64_t resumptions_ = 0;
  std::uint64_t comparisons_ = 0;
  // The current client of each watcher.
  std::map<int, FeedClient*> clients_;
  NodeCaller caller_;
};

}  // namespace flotilla::sim
