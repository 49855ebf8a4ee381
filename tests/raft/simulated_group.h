// One group on a disk and a loop of its own, in virtual time; a test plays its neighbours.
#pragma once

#include <gtest/gtest.h>

#include <memory>
#include <utility>

#include "base/logger.h"
#include "raft/group.h"
#include "tests/sim/world/sim_file_system.h"
#include "tests/sim/world/sim_process.h"

namespace flotilla::raft {

class SimulatedGroup {
 public:
  ~SimulatedGroup() { process_.Stop(); }

  // `world`: with machine, transport, listener, and snapshots if need be.
  void Open(const GroupOptions& options, Group::World world, const RestoredState& restored = {},
            LogOptions log_options = {}) {
    Log::World disk;
    disk.files = &disk_;
    disk.clock = &process_;
    disk.writer = process_.NewBlockingStrand("log");
    disk.on_fatal = [](const Status& status) { ADD_FAILURE() << status; };
    log_options.directory = "/log";
    log_options.segment_bytes = 64 << 10;
    LogRecovery recovery;
    log_ = Log::Open(log_options, std::move(disk), recovery).value();
    world.executor = &process_;
    world.clock = &process_;
    world.log = log_.get();
    world.catch_up = catch_up_.get();
    world.logger = NullLogger();
    group_ = std::make_unique<Group>(options, world, restored);
  }

  // Without any tick.
  void Run(Duration time) { loop_.RunFor(time); }
  // With a tick every ten milliseconds.
  void Pass(Duration time) {
    for (const MonoTime end = loop_.now() + time; loop_.now() < end;) {
      group_->Tick();
      loop_.RunFor(std::chrono::milliseconds(10));
    }
  }

  Group* operator->() { return group_.get(); }

 private:
  sim::EventLoop loop_;
  sim::SimProcess process_{&loop_, 1};
  sim::SimFileSystem disk_;
  const std::unique_ptr<Strand> catch_up_ = process_.NewBlockingStrand("catch-up");
  std::unique_ptr<Log> log_;
  std::unique_ptr<Group> group_;
};

}  // namespace flotilla::raft
