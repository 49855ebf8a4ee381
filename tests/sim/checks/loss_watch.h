// LossWatch: what a group that replicates asynchronously may lose, and what it may not.
//
// Rows are written one after the other in several streams, each row once its predecessor was
// acknowledged. In the end rows that were acknowledged may be missing: as many at a stretch as
// the keyspace's bound allows, since each is in an entry of its own; and some node keeps each of
// them for the operator, unless the one that had answered is no member any more. Now and then
// somebody has the keyspace wait for a majority for a while: what is written from the answer on,
// until he wants it otherwise, is never missing. Pairs of rows that lie in two shards are
// written in one step, as a transaction: both are there or none, and both if that was
// acknowledged.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "shard/directory/edits.h"
#include "tests/sim/checks/kept_writes.h"
#include "tests/sim/loads/roamer.h"
#include "tests/sim/world/event_loop.h"
#include "tests/sim/world/sim_cluster.h"

namespace flotilla::sim {

class LossWatch {
 public:
  LossWatch(EventLoop* loop, SimCluster* cluster, std::uint64_t seed);

  // The keyspace that it needs.
  static KeyspaceSpec Spec(bool refuse);

  struct Course {
    bool switches = false;  // it waits for a majority now and then
    bool merges = false;    // its two shards may become one, in which a pair is a write like others
  };
  void Start(kv::KeyspaceId keyspace, const Course& course);
  // Nothing new.
  void End() { roamer_.End(); }
  bool idle() const { return under_way_ == 0; }
  // Reads all rows; then they are judged. Once it has ended, and nothing fails any more.
  void ReadAll();
  bool done() const { return done_; }

  std::uint64_t acknowledged() const { return acknowledged_; }
  std::uint64_t lost() const { return lost_; }
  // This node is about to die.
  void NoteEnd(int node);
  // How many shards lost the node that led them.
  std::uint64_t leaders_lost() const { return leaders_lost_; }
  const std::string& failure() const { return failure_; }

 private:
  struct Row {
    int number = 0;
    bool acknowledged = false;
    bool stays = false;  // it was written while a majority was waited for
    NodeId by;
    MonoTime at;
  };
  struct Stream {
    bool pairs = false;
    std::optional<int> node;  // that answered last, and so is asked again
    std::vector<Row> rows;
  };

  static std::string KeyOf(std::size_t stream, int number, bool partner);
  void Write(std::size_t stream);
  void WriteSoon(std::size_t stream);
  // Has the keyspace wait for a majority, or not any more.
  void Switch();
  void AskPage(const std::string& start);
  void Judge();
  void JudgePairs(std::size_t stream);
  void JudgeStretches(std::size_t stream);

  EventLoop* const loop_;
  SimCluster* const cluster_;
  Roamer roamer_;
  KeptWrites kept_;
  kv::KeyspaceId keyspace_{0};
  std::vector<Stream> streams_;
  std::set<std::string> found_;
  int under_way_ = 0;
  bool wants_sync_ = false;
  int waits_ = 0;  // how often it has come to wait for a majority; 0: it does not, for all we know
  int switches_ = 0;
  std::map<int, MonoTime> asked_;  // switches without an answer, and until when they may come
  // Who is asked may answer later than this lives.
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
  bool done_ = false;
  Course course_;
  std::uint64_t acknowledged_ = 0;
  std::uint64_t lost_ = 0;
  std::uint64_t leaders_lost_ = 0;
  std::string failure_;
};

}  // namespace flotilla::sim
