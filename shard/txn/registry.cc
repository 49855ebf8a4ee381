#include "shard/txn/registry.h"

#include <fmt/format.h>

#include <atomic>
#include <utility>

#include "base/gathering_strand.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

constexpr std::size_t kLanes = 2;
constexpr std::uint64_t kBegunTogether = 256;
// Longer than any commit of it would be accepted.
constexpr Duration kTimeoutMax = std::chrono::minutes(10);

Status Check(const TxnOptions& options) {
  if (options.read_timestamp && !options.read_only) {
    return Error(Reason::kBadRequest,
                 "only a read-only transaction can specify a read timestamp; a read-write "
                 "transaction reads at its start timestamp");
  }
  if (options.read_only && options.locking == Locking::kPessimistic) {
    return Error(
        Reason::kBadRequest,
        "a read-only transaction takes no locks and cannot be pessimistic: begin it as optimistic");
  }
  if (options.timeout <= Duration(0) || options.timeout > kTimeoutMax) {
    return Error(Reason::kBadRequest,
                 "a transaction's timeout must be between 1 ms and 10 minutes");
  }
  return absl::OkStatus();
}

}  // namespace

TxnRegistry::TxnRegistry(World world)
    : world_(std::move(world)), calls_(world_.client, world_.submit_once), lanes_(kLanes) {
  lane_worlds_.resize(kLanes);
  for (std::size_t i = 0; i < kLanes; ++i) {
    Lane& lane = lanes_[i];
    lane.strand = std::make_unique<GatheringStrand>(world_.executor->NewStrand("transactions"));
    lane.scope = std::make_unique<TaskScope>(lane.strand.get());
    lane.coordinator = std::make_unique<Coordinator>(&calls_, lane.scope.get());
    if (i == 0) combiner_ = std::make_unique<Combiner>(CombinerWorld(lane));
    lane.writes = std::make_unique<SpanningWrite>(&calls_, lane.coordinator.get(), combiner_.get());
    lane.leased_writes = std::make_unique<LeasedWrite>(world_.client, this, lane.scope.get());
    TransactionImpl::World& mine = lane_worlds_[i];
    mine.client = world_.client;
    mine.calls = &calls_;
    mine.stopping = &stopping_;
    mine.spawn = [this, &lane](UniqueFunction<Task<>(Coordinator&)> begin) {
      if (stopping_.load()) return false;
      ++commits_in_flight_;
      // Not dispatched: it may be called with locks held that its end would want.
      lane.strand->Post([this, &lane, begin = std::move(begin)]() mutable {
        lane.scope->Spawn(Counted(begin(*lane.coordinator)));
      });
      return true;
    };
  }
  settler_ = std::make_unique<Settler>(Settler::World{.calls = &calls_,
                                                      .scope = lanes_.front().scope.get(),
                                                      .held = world_.held,
                                                      .lingers = world_.lingers,
                                                      .hurry = world_.hurry,
                                                      .probe = world_.probe,
                                                      .paused = world_.resolver_paused});
}

Combiner::World TxnRegistry::CombinerWorld(Lane& lane) {
  const auto spawn = [this, &lane](Task<> task) {
    if (stopping_.load()) return false;
    ++commits_in_flight_;
    lane.scope->Spawn(Counted(std::move(task)));
    return true;
  };
  return {{&calls_, lane.coordinator.get(), lane.strand.get()}, this, spawn};
}

bool TxnRegistry::HasCommitsInFlight() const {
  return commits_in_flight_.load() > 0 || std::ranges::any_of(lanes_, [](const Lane& lane) {
           return lane.coordinator->finisher().settling() > 0;
         });
}

Task<> TxnRegistry::Counted(Task<> commit) {
  co_await std::move(commit);
  --commits_in_flight_;
}

void TxnRegistry::Hurry(kv::TxnId txn) {
  for (const Lane& lane : lanes_) {
    lane.strand->Post([&lane, txn] {
      if (!lane.scope->stopping()) lane.coordinator->finisher().Hurry(txn);
    });
  }
}

TxnRegistry::~TxnRegistry() {
  std::lock_guard lock(open_->mutex);
  open_->closed = true;
}

Status TxnRegistry::Refusal() const {
  if (stopping_.load()) return StoppingError();
  std::lock_guard lock(open_->mutex);
  if (open_->by_id.size() < world_.open_max) return absl::OkStatus();
  return Error(Reason::kOverloaded, "the node has too many open transactions: try again");
}

void TxnRegistry::Begin(const TxnOptions& options, MonoTime deadline,
                        UniqueFunction<void(StatusOr<std::shared_ptr<Transaction>>)> done) {
  const Status bad = Check(options);
  const Status refused = bad.ok() ? Refusal() : bad;
  if (!refused.ok()) {
    done(refused);
    return;
  }
  if (options.footprint != nullptr && combiner_->ShouldLock(options)) {
    return combiner_->Begin(options, deadline, std::move(done));
  }
  world_.client->TakeTimestamp(
      deadline, [this, options, done = std::move(done)](const StatusOr<Timestamp>& start) mutable {
        // Others may have begun meanwhile.
        const Status refusal = start.ok() ? Refusal() : start.status();
        if (refusal.ok()) {
          Add(options, *start, std::move(done));
        } else {
          done(refusal);
        }
      });
}

void TxnRegistry::Add(const TxnOptions& options, Timestamp start,
                      UniqueFunction<void(StatusOr<std::shared_ptr<Transaction>>)> done) {
  // Those that have begun together go on together.
  const std::size_t lane = start.value() / kBegunTogether % kLanes;
  auto txn = std::make_shared<TransactionImpl>(&lane_worlds_[lane], open_, options, start);
  calls_.NoteBegun(txn->id());
  {
    std::lock_guard lock(open_->mutex);
    open_->by_id.emplace(txn->id(), txn);
  }
  done(std::shared_ptr<Transaction>(std::move(txn)));
}

std::vector<std::shared_ptr<TransactionImpl>> TxnRegistry::Open() const {
  std::vector<std::shared_ptr<TransactionImpl>> open;
  std::lock_guard lock(open_->mutex);
  for (const auto& [id, weak] : open_->by_id) {
    if (auto txn = weak.lock()) open.push_back(std::move(txn));
  }
  return open;
}

std::vector<TransactionInfo> TxnRegistry::List() const {
  std::vector<TransactionInfo> infos;
  for (const auto& txn : Open()) {
    if (!txn->ended()) infos.push_back(txn->Info());
  }
  return infos;
}

std::optional<OldestReader> TxnRegistry::FindOldestReader(Duration age_min) const {
  std::optional<OldestReader> oldest;
  const MonoTime begun_by = world_.client->Now() - age_min;
  for (const auto& txn : Open()) {
    const std::optional<Timestamp> reads_at =
        txn->begun() <= begun_by ? txn->reads_at() : std::nullopt;
    if (!reads_at || (oldest && oldest->reads_at <= *reads_at)) continue;
    oldest = OldestReader{.reads_at = *reads_at, .txn = txn->id(), .node = {}};
  }
  return oldest;
}

Status TxnRegistry::Abort(kv::TxnId id) {
  std::shared_ptr<TransactionImpl> txn;
  {
    std::lock_guard lock(open_->mutex);
    const auto found = open_->by_id.find(id);
    if (found != open_->by_id.end()) txn = found->second.lock();
  }
  if (txn != nullptr &&
      txn->Abort(Error(Reason::kTxnAborted, "the transaction was rolled back on request"))) {
    return absl::OkStatus();
  }
  return Error(Reason::kTxnNotFound,
               fmt::format("no transaction {} is open on this node: it has ended, is being "
                           "committed, or another node coordinates it",
                           id.value()));
}

namespace {

Task<> Answer(LeasedWrite* leased, SpanningWrite* spanning, WriteCall write, MonoTime deadline,
              UniqueFunction<void(GatewayAnswer)> done) {
  std::optional<GatewayAnswer> answer;
  if (!write.is_delegated()) answer = co_await leased->Run(write, deadline);
  if (!answer) answer = co_await spanning->Run(std::move(write), deadline);
  done(*std::move(answer));
}

}  // namespace

void TxnRegistry::Write(WriteCall write, MonoTime deadline,
                        UniqueFunction<void(GatewayAnswer)> done) {
  // The writes with one lease share its registrations.
  const bool leased = write.guards != nullptr && !write.guards->leases.empty();
  const std::uint64_t spread = leased ? write.guards->leases.back().value() : next_write_++;
  // Delegated writes are evaluated one after the other, so they stay on the combiner's strand.
  Lane& lane = lanes_[write.is_delegated() ? 0 : spread % kLanes];
  lane.strand->Post(
      [this, &lane, write = std::move(write), deadline, done = std::move(done)]() mutable {
        if (stopping_.load()) {
          GatewayAnswer answer;
          answer.status = StoppingError();
          done(std::move(answer));
          return;
        }
        ++commits_in_flight_;
        lane.scope->Spawn(Counted(Answer(lane.leased_writes.get(), lane.writes.get(),
                                         std::move(write), deadline, std::move(done))));
      });
}

std::vector<kv::TxnId> TxnRegistry::OpenOf(const std::vector<kv::TxnId>& txns) const {
  std::vector<kv::TxnId> found;
  for (const kv::TxnId id : txns) {
    std::shared_ptr<TransactionImpl> txn;
    {
      std::lock_guard lock(open_->mutex);
      const auto known = open_->by_id.find(id);
      if (known != open_->by_id.end()) txn = known->second.lock();
    }
    if (txn != nullptr && !txn->ended()) found.push_back(id);
  }
  return found;
}

void TxnRegistry::Expire() {
  const MonoTime now = world_.client->Now();
  for (const auto& txn : Open()) {
    if (txn->expires() > now) continue;
    txn->Abort(
        Error(Reason::kTxnAborted,
              "the transaction timed out and was rolled back: retry it with a longer timeout"));
  }
}

void TxnRegistry::Drain() {
  stopping_.store(true);
  for (const auto& txn : Open()) {
    if (txn->has_locks()) txn->Abort(TxnStoppingError());
  }
}

void TxnRegistry::Stop(Closure done) {
  stopping_.store(true);
  struct Stopping {
    std::atomic<std::size_t> open{kLanes};
    Closure done;
  };
  auto stopping = std::make_shared<Stopping>();
  stopping->done = std::move(done);
  for (Lane& lane : lanes_) {
    lane.strand->Post([&lane, stopping] {
      lane.scope->Stop([stopping] {
        if (--stopping->open == 0) stopping->done();
      });
    });
  }
}

}  // namespace flotilla
