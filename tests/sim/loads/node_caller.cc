#include "tests/sim/loads/node_caller.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>

#include "kv/format/command.h"
#include "shard/api/one_answer.h"

namespace flotilla::sim {

bool MayTakeEffect(const Status& status) {
  const Reason reason = ReasonOf(status);
  return reason == Reason::kOutcomeUnknown || reason == Reason::kSessionExpired ||
         reason == Reason::kInternal;
}

std::string PastPrefix(std::string prefix) {
  ++prefix.back();
  return prefix;
}

NodeCaller::NodeCaller(EventLoop* loop, SimCluster* cluster, ProcessId process, std::uint64_t seed)
    : cluster_(cluster),
      random_(seed),
      process_(loop, process),
      strand_(process_.NewStrand("node caller")),
      scope_(strand_.get()) {}

void NodeCaller::Spawn(Task<> task) {
  ++tasks_;
  strand_->Post(
      [this, task = std::move(task)]() mutable { scope_.Spawn(RunCounted(std::move(task))); });
}

Task<> NodeCaller::RunCounted(Task<> task) {
  co_await std::move(task);
  --tasks_;
}

Duration NodeCaller::UpTo(Duration most) {
  return Duration(random_.Below(static_cast<std::uint64_t>(most.count()) + 1));
}

bool NodeCaller::upgraded() const {
  for (int node = 0; node < cluster_->size(); ++node) {
    if (!cluster_->running(node)) continue;
    if (cluster_->node(node)->DirectoryView()->cluster_version() >= kFeedVersion) return true;
  }
  return false;
}

void NodeCaller::Fail(std::string failure) {
  if (failure_.empty()) failure_ = std::move(failure);
}

void NodeCaller::CheckStatus(std::string_view call, const Status& status) {
  const Reason reason = ReasonOf(status);
  process_.loop().Trace(static_cast<std::uint64_t>(reason));
  upgrade_seen_ = upgrade_seen_ || upgraded();
  if (status.ok()) {
    if (!upgrade_seen_) Fail(fmt::format("{} succeeded before the cluster was upgraded", call));
    return;
  }
  last_error_ = fmt::format("{} failed with {}: {}", call, InfoOf(reason).name, MessageOf(status));
  if (InfoOf(reason).code == absl::StatusCode::kInvalidArgument ||
      reason == Reason::kKeyspaceNotFound || reason == Reason::kConditionFailed ||
      reason == Reason::kUnimplemented || reason == Reason::kDataDamaged) {
    Fail(last_error_);
  }
}

Task<NodeCaller::Target> NodeCaller::AnyNode() {
  for (;;) {
    const int node = static_cast<int>(random_.Below(cluster_->size()));
    // A node that is not ready must refuse cleanly, so it gets a few calls too.
    if (cluster_->in_use(node) && cluster_->running(node) &&
        (cluster_->node(node)->Ready() || random_.Chance(0.2))) {
      const std::shared_ptr<const DirectoryImage> image = cluster_->node(node)->DirectoryView();
      const auto known = [&](kv::KeyspaceId keyspace) { return image->Find(keyspace) != nullptr; };
      if (std::ranges::all_of(required_, known)) co_return Target{node, cluster_->life(node)};
    }
    if (random_.Chance(0.1)) co_await SleepFor(std::chrono::milliseconds(20));
  }
}

bool NodeCaller::Runs(Target target) const {
  return cluster_->running(target.node) && cluster_->life(target.node) == target.life;
}

template <class Result>
Task<StatusOr<Result>> NodeCaller::Submit(GatewayCall call) {
  const Target target = co_await AnyNode();
  StatusOr<Result> result = co_await Call<StatusOr<Result>>(
      target, [&](Node& node, MonoTime deadline, Reply<StatusOr<Result>> reply) {
        std::vector<GatewayRequest> requests(1);
        requests[0].deadline = deadline;
        requests[0].call = std::move(call);
        node.gateway().Submit(std::move(requests),
                              std::make_shared<OneAnswer>([reply](GatewayAnswer answer) {
                                if (!answer.status.ok()) return reply(answer.status);
                                reply(std::get<Result>(std::move(answer.result)));
                              }));
      });
  co_return result;
}

Task<StatusOr<Timestamp>> NodeCaller::TakeTimestamp() {
  const Target target = co_await AnyNode();
  StatusOr<Timestamp> taken = co_await Call<StatusOr<Timestamp>>(
      target, [](Node& node, MonoTime deadline, Reply<StatusOr<Timestamp>> reply) {
        node.TakeTimestamps(1, deadline, std::move(reply));
      });
  co_return taken;
}

Task<StatusOr<kv::GetResult>> NodeCaller::Get(kv::KeyspaceId keyspace, std::string key) {
  return Submit<kv::GetResult>(GetCall{.keyspace = keyspace, .key = std::move(key)});
}

Task<StatusOr<kv::HistoryPage>> NodeCaller::ReadHistory(kv::HistoryRequest request) {
  return Submit<kv::HistoryPage>(HistoryCall{.request = std::move(request)});
}

Task<StatusOr<kv::ScanPage>> NodeCaller::Scan(kv::ScanRequest request) {
  kv::ScanPage all;
  for (;;) {
    StatusOr<kv::ScanPage> page = co_await Submit<kv::ScanPage>(ScanCall{.request = request});
    if (!page.ok() || request.limit != 0) co_return page;
    std::ranges::move(page->rows, std::back_inserter(all.rows));
    if (!page->more) co_return all;
    request.start = page->resume_key;
  }
}

Task<StatusOr<Timestamp>> NodeCaller::Write(std::vector<TxnMutation> mutations,
                                            std::optional<Fence> fence) {
  // With a session, a duplicated message has one effect.
  kv::CommandView command{.keyspace = mutations.front().keyspace,
                          .session = {.client = ClientId(random_.Next() | 1), .sequence = 1}};
  WriteGuards guards{.fence = std::move(fence)};
  for (const TxnMutation& mutation : mutations) {
    command.ops.push_back({.kind = mutation.deletes ? kv::WriteKind::kDelete : kv::WriteKind::kPut,
                           .key = mutation.key,
                           .value = mutation.value,
                           .ttl_ms = mutation.ttl_ms});
    guards.leases.push_back(mutation.lease);
  }
  if (std::ranges::count(guards.leases, LeaseId()) == std::ssize(mutations)) guards.leases.clear();
  WriteCall call{.command = Bytes(kv::EncodeCommand(command))};
  if (guards.fence || !guards.leases.empty()) {
    call.guards = std::make_shared<const WriteGuards>(std::move(guards));
  }
  const StatusOr<kv::WriteResult> written = co_await Submit<kv::WriteResult>(std::move(call));
  if (!written.ok()) co_return written.status();
  co_return written->timestamp;
}

Task<StatusOr<NodeCaller::OpenTransaction>> NodeCaller::Begin(std::vector<TxnMutation> mutations,
                                                              std::optional<Fence> fence) {
  TxnOptions options{.fence = std::move(fence)};
  if (random_.Chance(0.25)) options.locking = Locking::kPessimistic;
  if (random_.Chance(0.4)) options.isolation = static_cast<kv::Isolation>(1 + random_.Below(3));
  using Begun = StatusOr<std::shared_ptr<Transaction>>;
  const Target target = co_await AnyNode();
  const Begun txn =
      co_await Call<Begun>(target, [&](Node& node, MonoTime deadline, Reply<Begun> reply) {
        node.transactions().Begin(options, deadline, std::move(reply));
      });
  if (!txn.ok()) co_return txn.status();
  const Status written =
      co_await Call<Status>(target, [&](Node&, MonoTime deadline, Reply<Status> reply) {
        (*txn)->Write(std::move(mutations), deadline, std::move(reply));
      });
  if (!written.ok()) co_return written;
  co_return OpenTransaction{.target = target, .txn = *txn};
}

Task<StatusOr<Timestamp>> NodeCaller::Commit(StatusOr<OpenTransaction> open) {
  if (!open.ok()) co_return open.status();
  StatusOr<Timestamp> committed = co_await Call<StatusOr<Timestamp>>(
      open->target, [&](Node&, MonoTime deadline, Reply<StatusOr<Timestamp>> reply) {
        open->txn->Commit(deadline, std::move(reply));
      });
  co_return committed;
}

}  // namespace flotilla::sim
