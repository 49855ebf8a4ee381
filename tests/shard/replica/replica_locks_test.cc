// A replica that locks what a scan reads, while its group splits under its hands.

#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/logger.h"
#include "kv/format/key_codec.h"
#include "shard/replica/replica.h"
#include "tests/kv/machine.h"
#include "tests/raft/idle_group.h"
#include "tests/sim/world/sim_process.h"

namespace flotilla {
namespace {

using kv::Store;

// The state of a machine's group, to which something happens after a scan. Of the replica's own log
// it counts the entries.
class Interrupted final : public Store {
 public:
  explicit Interrupted(Store* rows) : rows_(rows) { mark_.configuration.voters = {NodeId(1)}; }

  std::function<void()> after_scan;

  StatusOr<kv::ScanPage> Scan(const kv::ScanRequest& request, InTheWay obstacle) override {
    StatusOr<kv::ScanPage> page = rows_->Scan(request, obstacle);
    after_scan();
    return page;
  }
  kv::ShardRange range() const override { return rows_->range(); }
  const kv::Locks& locks() const override { return rows_->locks(); }
  Timestamp visible_timestamp() const override { return rows_->visible_timestamp(); }
  Timestamp last_timestamp() const override { return rows_->last_timestamp(); }

  Status Apply(std::vector<raft::AppliedEntry>& entries) override {
    mark_.index = entries.back().entry.index;
    mark_.term = entries.back().entry.term;
    return absl::OkStatus();
  }
  raft::Index applied() const override { return mark_.index; }
  raft::Index durable() const override { return mark_.index; }
  raft::SnapshotMark mark() const override { return mark_; }
  void Flush(UniqueFunction<void(StatusOr<raft::Index>)> done) override { done(durable()); }
  StatusOr<raft::SnapshotInfo> TakeSnapshot() override { return Unused(); }
  void DropSnapshot(const raft::SnapshotInfo&) override {}
  Status InstallSnapshot(const std::string&, const raft::SnapshotMark&) override {
    return Unused();
  }

  StatusOr<std::vector<kv::GetResult>> BatchGet(kv::KeyspaceId,
                                                const std::vector<std::string_view>&,
                                                const GetRules&) override {
    return Unused();
  }
  StatusOr<kv::AggregatePage> Aggregate(const kv::AggregateRequest&, InTheWay) override {
    return Unused();
  }
  StatusOr<kv::HistoryPage> History(const kv::HistoryRequest&, InTheWay) override {
    return Unused();
  }
  StatusOr<std::vector<kv::GetResult>> ProvisionalGet(kv::KeyspaceId,
                                                      const std::vector<std::string_view>&,
                                                      InTheWay) override {
    return Unused();
  }
  StatusOr<kv::ScanPage> ProvisionalScan(const kv::ScanRequest&, InTheWay) override {
    return Unused();
  }
  StatusOr<std::optional<kv::TxnRecord>> Record(std::string_view, kv::TxnId) override {
    return Unused();
  }
  StatusOr<std::string> MiddleKey() override { return Unused(); }
  kv::ShardRange durable_range() const override { return range(); }
  void OnUnlocked(std::function<void(kv::TxnId)>) override {}
  std::uint64_t next_expiry_ms() const override { return 0; }
  void SetLeading(bool) override {}
  StatusOr<std::uint64_t> StateHash() override { return Unused(); }
  kv::Captures& captures() override { std::abort(); }
  kv::StoreSizes Sizes() const override { return {}; }
  kv::StoreCounts Counts() const override { return {}; }
  void SetHold(Timestamp) override {}
  StatusOr<kv::LeasedKeysPage> LeasedKeys(const kv::LeasedKeysRequest&) override {
    return kv::LeasedKeysPage();
  }
  StatusOr<kv::ChangesPage> Changes(const kv::ChangesRequest&, InTheWay) override {
    return kv::ChangesPage();
  }
  StatusOr<kv::ExportPage> Export(const kv::ExportRequest&, InTheWay) override {
    return kv::ExportPage();
  }
  void SetRetention(std::chrono::milliseconds) override {}
  kv::VersionStats Versions() const override { return {}; }
  Timestamp safe_point() const override { return {}; }
  Timestamp collects_up_to() const override { return {}; }
  std::uint64_t retention_ms() const override { return 0; }
  StatusOr<bool> CollectSlice(kv::VacuumPass&) override { return false; }
  std::uint64_t unflushed_bytes() const override { return 0; }
  void MeasureSizes() override {}
  void RunBackgroundWork() override {}

 private:
  static Status Unused() { return Error(Reason::kInternal, "the test does without it"); }

  Store* const rows_;
  raft::SnapshotMark mark_;
};

class IdleHost final : public ReplicaHost {
 public:
  void OnMisrouted(GroupId, NodeId, std::vector<Ticket>) override {}
  void OnLeader(GroupId, NodeId, bool) override {}
  void OnAwake(GroupId) override {}
  void OnMembers(GroupId, const raft::Configuration&, bool) override {}
  void OnReplicaFatal(GroupId, const Status& status) override { ADD_FAILURE() << status; }
  Status OnLost(GroupId, const std::vector<raft::Entry>&) override { return absl::OkStatus(); }
  void OnObstacle(GroupId, const kv::Obstacle&) override {}
  void OnLockWait() override {}
};

struct Kept final : AnswerSink {
  void OnAnswers(std::vector<GatewayAnswer> answers) override { answer = answers.front(); }
  std::optional<GatewayAnswer> answer;
};

// One node alone, in virtual time.
class ReplicaLocks : public testing::Test {
 protected:
  ReplicaLocks() {
    raft::Log::World files;
    files.files = &disk_;
    files.clock = &process_;
    files.writer = process_.NewBlockingStrand("log");
    files.on_fatal = [](const Status& status) { ADD_FAILURE() << status; };
    raft::LogOptions log_options;
    log_options.directory = "/log";
    raft::LogRecovery recovery;
    log_ = raft::Log::Open(log_options, std::move(files), recovery).value();
    auto store = std::make_unique<Interrupted>(&machine_.store());
    store_ = store.get();
    Replica::World world;
    world.executor = &process_;
    world.clock = &process_;
    world.host = &host_;
    world.logger = NullLogger();
    world.group = {.executor = &process_,
                   .clock = &process_,
                   .log = log_.get(),
                   .transport = &transport_,
                   .catch_up = catch_up_.get(),
                   .logger = NullLogger()};
    raft::GroupOptions options;
    options.group = kv::kParent;
    options.core.self = NodeId(1);
    raft::RestoredState restored;
    restored.snapshot = store_->mark();
    replica_ = std::make_shared<Replica>(options, world, std::move(store), restored);
  }
  void TearDown() override {
    replica_->Stop();
    process_.Stop();
  }

  bool Await(const std::function<bool()>& condition) {
    for (int i = 0; i < 1'000 && !condition(); ++i) {
      replica_->Tick();
      loop_.RunFor(std::chrono::milliseconds(10));
    }
    return condition();
  }

  kv::Machine machine_;
  Interrupted* store_ = nullptr;
  std::shared_ptr<Replica> replica_;

 private:
  sim::EventLoop loop_;
  sim::SimProcess process_{&loop_, 1};
  sim::SimFileSystem disk_;
  const std::unique_ptr<Strand> catch_up_ = process_.NewBlockingStrand("catch-up");
  raft::IdleTransport transport_;
  IdleHost host_;
  std::unique_ptr<raft::Log> log_;
};

// The commit looks at what the page has locked: a row outside of that could be changed unnoticed.
TEST_F(ReplicaLocks, APageHasAllItsRowsLockedThoughTheGroupHasSplitMeanwhile) {
  for (const char* key : {"a", "b", "n", "z"}) machine_.Write(kv::Put(key, "0"));
  ASSERT_TRUE(Await([this] { return replica_->serving_leader(); }));
  int scans = 0;
  // The first says what is to be locked.
  store_->after_scan = [&] {
    if (++scans == 2) machine_.Control(kv::kParent, kv::SplitAt("m"));
  };
  GatewayRequest request;
  request.deadline = MonoTime::max();
  request.call =
      ScanCall{.request = {.start = "a"}, .lock = LockRequest{.owner = {.txn = machine_.Begin()}}};
  const auto sink = std::make_shared<Kept>();
  replica_->Submit(
      {{.batch = std::make_shared<PendingBatch>(std::vector<GatewayRequest>{request}, sink)}});
  ASSERT_TRUE(Await([&] { return sink->answer.has_value(); }));
  ASSERT_TRUE(sink->answer->status.ok()) << sink->answer->status;
  EXPECT_EQ(scans, 2);
  const auto& page = std::get<kv::ScanPage>(sink->answer->result);
  EXPECT_EQ(page.rows.size(), 4u);
  ASSERT_EQ(page.locked.size(), 1u);
  for (const kv::ScanRow& row : page.rows) {
    EXPECT_LE(page.locked[0].start, kv::Encoded(row.key));
    EXPECT_GT(page.locked[0].end, kv::Encoded(row.key));
  }
}

}  // namespace
}  // namespace flotilla
