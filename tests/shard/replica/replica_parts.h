// A fixture with the parts of a replica around a real store and a Raft group of one voter, in
// virtual time. There is no Replica: tests call the parts themselves, and what the parts submit
// stays in the inbox.
#pragma once

#include <gtest/gtest.h>

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/logger.h"
#include "shard/replica/read/read_path.h"
#include "shard/replica/read/stale_reads.h"
#include "shard/replica/write/write_path.h"
#include "tests/kv/machine.h"
#include "tests/raft/idle_group.h"
#include "tests/sim/world/sim_process.h"

namespace flotilla {

class ReplicaPartsTest : public testing::Test,
                         private raft::IdleListener,
                         private ReplicaHost,
                         private TimestampSource {
 protected:
  static constexpr NodeId kSelf{1};

  // A request and its response.
  struct Sent {
    struct Sink final : AnswerSink {
      void OnAnswers(std::vector<GatewayAnswer> answers) override { answer = answers.front(); }
      std::optional<GatewayAnswer> answer;
    };
    bool answered() const { return sink->answer.has_value(); }
    bool ok() const { return answered() && answer().status.ok(); }
    bool FailedWith(Reason reason) const {
      return answered() && !ok() && ReasonOf(answer().status) == reason;
    }
    const GatewayAnswer& answer() const { return sink->answer.value(); }
    template <class Result>
    const Result& result() const {
      return std::get<Result>(answer().result);
    }

    std::shared_ptr<Sink> sink = std::make_shared<Sink>();
    Ticket ticket;
  };
  struct OracleCall {
    std::uint64_t count;
    UniqueFunction<void(StatusOr<Timestamp>)> done;
  };

  ReplicaPartsTest() {
    for (int i = 0; i < 1'000 && !leadership_.ReadyToServe(group_.applied()); ++i) {
      group_.Tick();
      Settle();
    }
    EXPECT_TRUE(leadership_.ReadyToServe(group_.applied()));
    sequencer_.StartServing(store_.last_timestamp());
    concurrency_.StartServing();
    leadership_.StartServing();
  }
  void TearDown() override { process_.Stop(); }

  // Lets the group persist and apply what it has, and the pool run.
  void Settle(Duration time = std::chrono::milliseconds(10)) {
    group_.Schedule();
    loop_.RunFor(time);
  }
  // Publishes that another node leads. The Raft core is not told.
  void PublishOtherLeader() {
    raft::LeadershipChange change;
    change.role = raft::Role::kFollower;
    change.leader = NodeId(2);
    leadership_.OnChange(change);
  }

  static Sent Send(GatewayCall call, ReadBy read_by = ReadBy::kLeader) {
    Sent sent;
    sent.ticket.batch = std::make_shared<PendingBatch>(
        std::vector<GatewayRequest>{
            {.deadline = MonoTime::max(), .call = std::move(call), .read_by = read_by}},
        sent.sink);
    return sent;
  }
  static Sent Put(std::string_view key, std::string_view value, std::uint64_t ttl_ms = 0) {
    return Send(WriteCall{Bytes(kv::EncodeCommand({.ops = {kv::Put(key, value, ttl_ms)}}))});
  }
  static Sent LockingGet(kv::TxnId txn, std::string key, LockRequest lock = {}) {
    lock.owner = {.txn = txn, .since = txn};
    return Send(BatchGetCall{.keys = {std::move(key)}, .lock = lock});
  }
  // A one-phase commit of one key.
  static Sent Commit(kv::TxnId txn, std::string_view key, std::string_view value) {
    const std::string encoded = kv::Encoded(key);
    const kv::TxnPrepare prepare{.anchor = encoded,
                                 .valid_until_ms = MillisecondsOf(Timestamp(txn.value())) + 60'000,
                                 .one_phase = true,
                                 .writes = {{.key = encoded, .value = value}}};
    return Send(
        WriteCall{Bytes(kv::EncodeTxnCommand({.key = encoded, .txn = txn, .step = prepare}))});
  }

  // The first of `count` new timestamps.
  Timestamp Issue(std::uint64_t count = 1) { return std::exchange(next_, next_ + count); }
  kv::TxnId Begin() { return kv::TxnId(Issue(2).value()); }
  // Returns false if the read was parked or has failed.
  bool Lock(const Sent& locking_get) {
    AnswerCollector answers;
    return concurrency_.AcquireKeys(
        locking_get.ticket, answers,
        {.term = group_.core().term(), .index = group_.core().last_index()});
  }
  void Propose(const Sent& write) {
    queue_.Add(write.ticket);
    queue_.Propose(Issue(), 1);
  }
  // Returns the timestamp of the write.
  Timestamp Apply(const Sent& write) {
    Propose(write);
    Settle();
    EXPECT_TRUE(write.ok());
    return store_.last_timestamp();
  }
  std::size_t TakeResubmitted() { return inbox_.Take().requests.tickets.size(); }

  sim::EventLoop loop_;
  sim::SimProcess process_{&loop_, 1};
  std::vector<Ticket> redirected_;
  std::deque<OracleCall> oracle_calls_;
  // Stands for the replica in the oracle's callbacks.
  std::shared_ptr<int> owner_ = std::make_shared<int>();

 private:
  Timestamp next_ = TimestampAt(std::chrono::seconds(100));
  sim::SimFileSystem disk_;
  kv::Machine machine_;
  const std::unique_ptr<Strand> catch_up_ = process_.NewBlockingStrand("catch-up");
  raft::IdleTransport transport_;
  const std::unique_ptr<raft::Log> log_ = OpenLog();

 protected:
  kv::Store& store_ = machine_.store();
  raft::Group group_ = MakeGroup();
  Leadership leadership_{kv::kParent, kSelf, group_, *this, process_, NullLogger()};
  TimestampSequencer sequencer_{kv::kParent, TimestampSequencer::Source::kOracle, &process_,
                                NullLogger()};
  ReplicaInbox inbox_{kv::kParent, group_, store_};
  AsyncReplication async_{group_, leadership_, sequencer_, process_, NullLogger()};
  ConcurrencyManager concurrency_{store_, group_, leadership_, inbox_, *this, process_};
  EarlyReadTracker early_reads_{store_, group_, leadership_, concurrency_};
  ReadEvaluator evaluator_{store_, leadership_, inbox_, concurrency_, async_};
  StaleReads stale_reads_{store_,   group_,  sequencer_.closed(), leadership_, inbox_,
                          process_, process_};
  ReadPath read_path_{group_,     leadership_,         concurrency_, early_reads_,
                      evaluator_, sequencer_.closed(), process_,     process_};
  WriteResponder responder_{store_, leadership_, inbox_, concurrency_, async_, evaluator_};
  ProposalQueue queue_{kv::kParent,  group_, sequencer_, concurrency_,
                       early_reads_, async_, responder_};
  TtlTicker ttl_{store_, process_};
  WritePath write_path_{{.source = this, .owner = [this] { return std::weak_ptr<void>(owner_); }},
                        group_,
                        leadership_,
                        inbox_,
                        sequencer_,
                        queue_,
                        ttl_,
                        concurrency_.locks(),
                        process_};

 private:
  std::unique_ptr<raft::Log> OpenLog() {
    raft::Log::World world;
    world.files = &disk_;
    world.clock = &process_;
    world.writer = process_.NewBlockingStrand("log");
    world.on_fatal = [](const Status& status) { ADD_FAILURE() << status; };
    raft::LogOptions options;
    options.directory = "/log";
    raft::LogRecovery recovery;
    return raft::Log::Open(options, std::move(world), recovery).value();
  }
  raft::Group MakeGroup() {
    raft::GroupOptions options;
    options.group = kv::kParent;
    options.core.self = kSelf;
    raft::RestoredState restored;
    restored.snapshot.configuration.voters = {kSelf};
    return {options,
            {.executor = &process_,
             .clock = &process_,
             .log = log_.get(),
             .transport = &transport_,
             .catch_up = catch_up_.get(),
             .machine = &store_,
             .listener = this,
             .logger = NullLogger()},
            restored};
  }

  // raft::GroupListener
  void OnLeadership(const raft::LeadershipChange& change) override { leadership_.OnChange(change); }
  void OnApplied(raft::Index index) override { read_path_.OnApplied(index); }
  void OnReadConfirmed(const raft::ReadConfirmed& read) override { read_path_.OnConfirmed(read); }
  void OnAwake() override {}

  // ReplicaHost
  void OnMisrouted(GroupId, NodeId, std::vector<Ticket> tickets) override {
    for (Ticket& ticket : tickets) redirected_.push_back(std::move(ticket));
  }
  void OnLeader(GroupId, NodeId, bool) override {}
  void OnAwake(GroupId) override {}
  void OnMembers(GroupId, const raft::Configuration&, bool) override {}
  void OnReplicaFatal(GroupId, const Status& status) override { ADD_FAILURE() << status; }
  Status OnLost(GroupId, const std::vector<raft::Entry>&) override { return absl::OkStatus(); }
  void OnObstacle(GroupId, const kv::Obstacle&) override {}
  void OnLockWait() override {}

  // TimestampSource
  void Take(std::uint64_t count, MonoTime,
            UniqueFunction<void(StatusOr<Timestamp>)> done) override {
    oracle_calls_.push_back({.count = count, .done = std::move(done)});
  }
};

}  // namespace flotilla
