// NodeCaller: the client process of a load that is written as coroutines. It runs the load's tasks,
// calls the nodes' interfaces directly, and keeps the load's first failure.
//
// A call whose node ends meanwhile returns OUTCOME_UNKNOWN. The owner must outlive all nodes.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/random.h"
#include "base/task.h"
#include "tests/sim/world/sim_cluster.h"

namespace flotilla::sim {

// Whether a write that failed with this status may take effect nevertheless.
bool MayTakeEffect(const Status& status);
// The first key after all keys with this prefix, whose last byte is not 0xff.
std::string PastPrefix(std::string prefix);

class NodeCaller {
 public:
  // One process of one machine.
  struct Target {
    int node = 0;
    std::uint64_t life = 0;
  };
  struct OpenTransaction {
    Target target;
    std::shared_ptr<Transaction> txn;
  };
  template <class Result>
  using Reply = std::function<void(Result)>;
  template <class Result>
  using Request = std::function<void(Node& node, MonoTime deadline, Reply<Result> reply)>;

  NodeCaller(EventLoop* loop, SimCluster* cluster, ProcessId process, std::uint64_t seed);
  ~NodeCaller() { process_.Stop(); }

  // AnyNode() chooses only nodes that know this keyspace.
  void Require(kv::KeyspaceId keyspace) { required_.push_back(keyspace); }
  void Spawn(Task<> task);
  void After(Duration delay, Closure closure) { strand_->After(delay, std::move(closure)); }
  // All spawned tasks have ended.
  bool idle() const { return tasks_ == 0; }

  SimCluster& cluster() const { return *cluster_; }
  Random& random() { return random_; }
  // True simulated time, which no node's clock shows.
  MonoTime now() const { return process_.loop().now(); }
  // A random duration between zero and `most`.
  Duration UpTo(Duration most);
  template <class T>
  const T& OneOf(const std::vector<T>& choices) {
    return choices[random_.Below(choices.size())];
  }
  // Some running node has the cluster version of watches and leases.
  bool upgraded() const;

  void Fail(std::string failure);
  // Fails the run if `status` is an error that no fault explains, or a success before the upgrade.
  void CheckStatus(std::string_view call, const Status& status);
  const std::string& failure() const { return failure_; }
  // The last error that CheckStatus() has seen, for a run that makes no progress.
  const std::string& last_error() const { return last_error_; }

  // Waits until a node runs.
  Task<Target> AnyNode();
  bool Runs(Target target) const;

  // `Result` is a Status or a StatusOr.
  template <class Result>
  Task<Result> Call(Target target, Request<Result> request);

  // These use any node, and make one attempt.
  Task<StatusOr<Timestamp>> TakeTimestamp();
  Task<StatusOr<kv::GetResult>> Get(kv::KeyspaceId keyspace, std::string key);
  Task<StatusOr<kv::HistoryPage>> ReadHistory(kv::HistoryRequest request);
  // Reads one page if the request has a limit, and otherwise the whole range.
  Task<StatusOr<kv::ScanPage>> Scan(kv::ScanRequest request);
  // One atomic write in one keyspace. It returns the commit timestamp.
  Task<StatusOr<Timestamp>> Write(std::vector<TxnMutation> mutations, std::optional<Fence> fence);
  // Begins a transaction and gives it the mutations.
  Task<StatusOr<OpenTransaction>> Begin(std::vector<TxnMutation> mutations,
                                        std::optional<Fence> fence);
  Task<StatusOr<Timestamp>> Commit(StatusOr<OpenTransaction> open);

 private:
  static constexpr Duration kCallTimeout = std::chrono::seconds(2);

  Task<> RunCounted(Task<> task);
  template <class Result>
  Task<StatusOr<Result>> Submit(GatewayCall call);

  SimCluster* const cluster_;
  Random random_;
  std::vector<kv::KeyspaceId> required_;
  int tasks_ = 0;
  bool upgrade_seen_ = false;
  std::string failure_;
  std::string last_error_;
  SimProcess process_;
  const std::unique_ptr<Strand> strand_;
  TaskScope scope_;
};

template <class Result>
Task<Result> NodeCaller::Call(Target target, Request<Result> request) {
  if (!Runs(target)) co_return Error(Reason::kUnreachable, "the node has ended");
  const auto waiting = std::make_shared<std::optional<Completion<Result>>>();
  const Reply<Result> reply = [this, waiting](Result result) {
    auto done = std::exchange(*waiting, std::nullopt);
    if (!done) return;
    // The node may crash before the task resumes and calls CheckStatus().
    upgrade_seen_ = upgrade_seen_ || (result.ok() && upgraded());
    (*done)(std::move(result));
  };
  const SimCluster::EndHook hook = cluster_->BeforeEnd(
      target.node, [reply] { reply(Error(Reason::kOutcomeUnknown, "the node has ended")); });
  Result result = co_await AwaitCallback<Result>([&](Completion<Result> done) {
    waiting->emplace(std::move(done));
    request(*cluster_->node(target.node), cluster_->process(target.node)->Now() + kCallTimeout,
            reply);
  });
  co_return result;
}

}  // namespace flotilla::sim
