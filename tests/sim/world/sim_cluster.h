// SimCluster: whole nodes (flotilla::Node, as kvd runs it) over simulated executors, network,
// disks.
//
// Machines are numbered from 0; the first `founders` found the cluster, the others are there for
// nodes that join later. A machine may be in use or not, and in use its process may run or not.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "kv/engine/inline_env.h"
#include "node/node.h"
#include "tests/sim/world/event_loop.h"
#include "tests/sim/world/sim_bucket.h"
#include "tests/sim/world/sim_connector.h"
#include "tests/sim/world/sim_file_system.h"
#include "tests/sim/world/sim_network.h"
#include "tests/sim/world/sim_process.h"

namespace flotilla::sim {

class SimCluster {
 public:
  struct Options {
    int founders = 3;
    int spares = 0;
    std::uint64_t seed = 1;
    double apply_stalls = 0;             // as SimProcess::StallApply
    bool syncs_take_their_time = false;  // as SimProcess::SyncsTakeTheirTime
    // The timeout of etcd requests. The default is short, so that faults make requests time out.
    Duration etcd_timeout = std::chrono::seconds(2);
    // The nodes appear in etcd's member list.
    bool etcd_members = false;
    // The founders begin with `old_binary`; all others have the newest.
    bool old_founders = false;
    ClusterVersion old_binary = kFirstClusterVersion;
    NodeOptions node;  // addresses, directories and joining are filled in
    BackupOptions backup{.chunk_bytes = 512, .merge_memory_bytes = 1};
    FeedOptions feeds = {};
    std::shared_ptr<spdlog::logger> logger;
    // What stands between clients and a node; null: nothing.
    std::function<std::unique_ptr<Gateway>(Gateway* gateway)> before_gateway;
    // After each start.
    std::function<void(int node)> on_start;
    // Before a process dies, whichever way.
    std::function<void(int node)> on_end;
  };

  SimCluster(const Options& options, EventLoop* loop, SimNetwork* network);
  ~SimCluster();

  int size() const { return static_cast<int>(members_.size()); }
  // Every S3 location of every node leads here.
  SimBucket& bucket() { return bucket_; }
  int founders() const { return options_.founders; }
  static ProcessId IdOf(int node) { return static_cast<ProcessId>(node) + 1; }
  Duration etcd_timeout() const { return options_.etcd_timeout; }
  bool etcd_members() const { return options_.etcd_members; }
  static std::string AddressOf(int node) { return "n" + std::to_string(node + 1) + ":1"; }
  static std::string UrlOf(int node) { return "http://" + AddressOf(node); }

  // Starts a node on whatever its disk holds. False when it refuses, which `failure()` reports
  // unless its disk is full or fails: it is then tried again later.
  bool Start(int node);
  // A power cut: the process is gone and a part of what was not synced with it.
  void Crash(int node);
  // A power cut between two of the next calls of its disk, rather than between two events; the node
  // starts again soon.
  struct Midst {
    bool names_only = false;     // before a call that changes a directory, or syncs one
    bool installs_only = false;  // before one that puts a snapshot in place
    bool splits_only = false;    // or one that makes a group that is split off
    std::uint64_t skip = 0;      // so many such calls pass first
  };
  void CutInMidst(int node, Midst midst);
  // The process is gone; the disk and what the system had in memory for it stay.
  void Kill(int node);
  // All power goes, for good. Nodes may still answer, to those who asked, that they end.
  void CrashAll();
  // The machine gets an empty disk, and is not in use until it is started again.
  void Retire(int node);
  // The same, but whoever cares for the nodes starts it again.
  void LoseDisk(int node);
  // The machine loses power and is no longer in use, but keeps its disk.
  void Abandon(int node);
  // Starts an abandoned machine once. Its node may stop itself.
  void Revive(int node);
  // Runs `hook` just before the node's current process ends, unless the result was destroyed. It is
  // for objects that must not outlive the node.
  using EndHook = std::shared_ptr<Closure>;
  [[nodiscard]] EndHook BeforeEnd(int node, Closure hook);

  // ---- the machine ---------------------------------------------------------------------------

  // Installs a binary for its next start. An old one that refuses the data directory is replaced by
  // the newest, as an operator would do.
  void SetBinary(int node, ClusterVersion newest) { members_[Slot(node)].binary = newest; }
  ClusterVersion binary(int node) const { return members_[Slot(node)].binary; }
  // What its next start is given.
  NodeOptions OptionsOf(int node) const;
  const std::shared_ptr<spdlog::logger>& logger() const { return options_.logger; }

  // What a sync of its disk takes.
  static constexpr Duration kSyncTime = std::chrono::microseconds(800);
  void SetSyncTime(int node, Duration time);
  // When the running nodes will have opened their data, or now. A start is charged all its syncs
  // at once, so for it a slow disk lasts until then, even if SetSyncTime() has ended that.
  MonoTime StartsEndAt() const;
  // Microseconds per second that its clocks run fast.
  void SetDrift(int node, std::int64_t parts_per_million);
  void SetWallOffset(int node, std::chrono::microseconds offset);
  // From now on SetDrift() and SetWallOffset() do nothing. To be called before either of them.
  void KeepClocksSane() { clocks_sane_ = true; }
  bool clocks_sane() const { return clocks_sane_; }
  // `configure` changes the options of each node that starts from now on.
  void SetConfigure(std::function<void(int node, NodeOptions& options)> configure) {
    configure_ = std::move(configure);
  }
  // For nodes that start from now on.
  void SetVerifyOptions(const VerifyOptions& options) { verify_ = options; }
  void SetFeedOptions(const FeedOptions& options) { options_.feeds = options; }
  // Room for so many bytes more; nothing: as much as anybody may want.
  void SetRoom(int node, std::optional<std::uint64_t> bytes);
  // Whether no disk has had a limit at any time from `since` on.
  bool HasHadRoomSince(MonoTime since) const;
  // Whether the disk has been short of room, or made a call fail, since the process started.
  bool troubled(int node) const;

  bool in_use(int node) const { return members_[Slot(node)].in_use; }
  bool running(int node) const { return members_[Slot(node)].node != nullptr; }
  Node* node(int node) const { return members_[Slot(node)].node.get(); }
  // For an object that runs on the node's executor. It is destroyed just before the node.
  std::shared_ptr<void>& frontend(int node) { return members_[Slot(node)].frontend; }
  // Of the process that runs there; no two are alike.
  std::uint64_t life(int node) const { return members_[Slot(node)].life; }
  // It runs, and believes that it leads the group; 0: the data.
  bool Leads(int number, GroupId group = GroupId()) const {
    return running(number) && node(number)->Leads(group);
  }
  SimFileSystem& disk(int node) const { return *members_[Slot(node)].disk; }
  SimProcess* process(int node) const { return members_[Slot(node)].process.get(); }
  SimServer Find(const std::string& address) const;
  // The one that listens there, now or once it runs.
  int MachineAt(const std::string& address) const;
  // The first thing that must not happen: a node that refuses its data, or that gave up without
  // need.
  const std::string& failure() const { return failure_; }
  // How often a node has stopped itself since its disk failed it.
  int stopped_themselves() const { return stopped_themselves_; }

 private:
  struct Member {
    std::shared_ptr<SimFileSystem> disk;
    std::shared_ptr<Duration> sync_time;
    std::unique_ptr<SimProcess> process;
    std::unique_ptr<kv::InlineEnv> env;
    std::unique_ptr<SimTransport> transport;
    std::unique_ptr<Node> node;
    std::unique_ptr<Gateway> before_gateway;
    std::shared_ptr<void> frontend;
    std::vector<std::weak_ptr<Closure>> end_hooks;
    std::uint64_t life = 0;
    MonoTime opened_at = {};
    ClusterVersion binary = kNewestClusterVersion;
    bool in_use = false;
    bool replaced = false;  // it lost the disk it founded with
    bool abandoned = false;
    bool short_of_room = false;
    std::uint64_t faults_before = 0;
    std::int64_t drift = 0;
    std::chrono::microseconds wall_offset{0};
  };
  static std::size_t Slot(int node) { return static_cast<std::size_t>(node); }
  void GiveDisk(Member& member) const;
  void Destroy(Member& member, ProcessId id);
  void EndProcess(Member& member, ProcessId id);
  void OnFatal(int node, const Status& status);
  // Ends the process once the event under way has ended, and starts it again.
  void Renew(int node, bool power_goes);

  Options options_;
  EventLoop* const loop_;
  SimBucket bucket_{loop_, options_.seed};
  SimNetwork* const network_;
  Random random_;
  std::vector<Member> members_;
  std::uint64_t next_life_ = 1;
  int stopped_themselves_ = 0;
  bool clocks_sane_ = false;
  MonoTime room_restored_at_ = MonoTime::min();
  VerifyOptions verify_{.page_bytes = 256};
  std::function<void(int node, NodeOptions& options)> configure_;
  std::string failure_;
};

}  // namespace flotilla::sim
