// The neighbours that the parts of a group need in unit tests, in virtual time and without a Group.
#pragma once

#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

#include "base/logger.h"
#include "raft/ahead.h"
#include "raft/apply_pump.h"
#include "raft/core/core.h"
#include "raft/held_log.h"
#include "raft/mailbox.h"
#include "tests/raft/idle_group.h"
#include "tests/raft/idle_log.h"
#include "tests/sim/world/sim_process.h"

namespace flotilla::raft {

inline constexpr GroupId kPartsGroup{7};
inline constexpr NodeId kPartsSelf{1};
inline constexpr NodeId kPartsPeer{2};

inline CoreOptions PartsCoreOptions() {
  CoreOptions options;
  options.self = kPartsSelf;
  return options;
}

// The state of a group with the voters 1 to `voters`, and a log of 100-byte entries with these
// terms.
inline RestoredState StateWithLog(std::uint64_t voters, const std::vector<std::uint64_t>& terms,
                                  std::uint64_t applied) {
  RestoredState state;
  for (std::uint64_t id = 1; id <= voters; ++id) {
    state.snapshot.configuration.voters.insert(NodeId(id));
  }
  for (const std::uint64_t term : terms) {
    state.log.push_back({.term = Term(term), .bytes = 100});
    state.hard_state.term = Term(term);
  }
  state.applied = Index(applied);
  return state;
}

// Discards the core's output, and reports its writes as durable.
inline void DiscardReady(Core& core) {
  while (core.HasReady()) {
    const Ready ready = core.TakeReady();
    if (ready.persist) core.Persisted(ready.persist->token);
  }
}

// Makes the core the leader, with the vote of kPartsPeer if it needs one.
inline void WinElection(Core& core) {
  core.Campaign();
  DiscardReady(core);
  for (const bool pre_vote : {true, false}) {
    if (core.role() == Role::kLeader) break;
    core.Step({.from = kPartsPeer,
               .to = kPartsSelf,
               .term = pre_vote ? core.term().Next() : core.term(),
               .body = VoteReply{.pre_vote = pre_vote, .granted = true}});
    DiscardReady(core);
  }
  ASSERT_EQ(core.role(), Role::kLeader);
}

class GroupPartsTest : public testing::Test, private Mailbox::Handler {
 protected:
  // The test sets the results and reads the counts.
  struct ScriptedMachine final : IdleMachine {
    Index durable() const override { return durable_index; }
    void Flush(UniqueFunction<void(StatusOr<Index>)> done) override {
      ++flushes;
      if (flush_result.ok()) durable_index = *flush_result;
      done(flush_result);
    }
    StatusOr<SnapshotInfo> TakeSnapshot() override {
      ++snapshots;
      return snapshot_result;
    }
    void DropSnapshot(const SnapshotInfo&) override { ++dropped_snapshots; }
    Status InstallSnapshot(const std::string&, const SnapshotMark&) override {
      return install_result;
    }

    Index durable_index;
    StatusOr<Index> flush_result = Index();
    StatusOr<SnapshotInfo> snapshot_result = SnapshotInfo();
    Status install_result;
    int flushes = 0;
    int snapshots = 0;
    int dropped_snapshots = 0;
  };
  struct ReleaseRecordingLog final : IdleLog {
    void Release(GroupId, Index index, Term) override { released = index; }
    std::vector<GroupId> Pressure() override { return pressure; }
    Index released;
    std::vector<GroupId> pressure;
  };

  void TearDown() override { process.Stop(); }
  void Settle() { loop.RunFor(std::chrono::seconds(1)); }

  sim::EventLoop loop;
  sim::SimProcess process{&loop, 1};
  ScriptedMachine machine;
  ReleaseRecordingLog log;
  Mailbox mailbox{&process, this};
  HeldLog held_log{0};
  ApplyPump pump{kPartsGroup,
                 &log,
                 &machine,
                 process.NewBlockingStrand("apply"),
                 {.on_applied = [](Index) {}, .on_fatal = [](Status) { ADD_FAILURE(); }}};
  Ahead ahead{AheadWorld(), Index()};
  std::vector<Status> fatal;

 private:
  Ahead::World AheadWorld() {
    Ahead::World world;
    world.machine = &machine;
    return world;
  }
  void HandleBatch(Mailbox::Batch batch) override {
    for (Closure& closure : batch.closures) closure();
  }
};

}  // namespace flotilla::raft
