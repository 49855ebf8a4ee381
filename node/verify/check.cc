#include "node/verify/check.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <vector>

#include "base/backoff.h"
#include "base/mutex.h"
#include "base/planted.h"
#include "kv/format/key_codec.h"
#include "kv/format/txn_rows.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

// A node that is down delays the check of each of its groups by this much at most.
constexpr Duration kCheckPrepareTimeout = std::chrono::seconds(2);
// Calls fail immediately until the transport has reconnected, even if the node is ready again.
constexpr Duration kCheckReconnectPause = std::chrono::milliseconds(300);
constexpr Duration kCheckStepTimeout = std::chrono::seconds(5);
// How long a check waits for a leader that can commit its entry, and for followers to apply it.
constexpr Duration kCheckBeginTimeout = std::chrono::seconds(5);
constexpr Duration kCheckApplyTimeout = std::chrono::seconds(10);
constexpr Duration kCheckPauseMin = std::chrono::milliseconds(2);
constexpr Duration kCheckPauseMax = std::chrono::milliseconds(250);

// Collects the results of one exchange. The first result for each node counts. Any thread.
class StepGather {
 public:
  using Results = std::map<NodeId, StatusOr<ReplicaCheck::Response>>;

  StepGather(std::set<NodeId> nodes, Completion<Results> done)
      : waiting_(std::move(nodes)), done_(std::move(done)) {}

  void Set(NodeId node, StatusOr<ReplicaCheck::Response> result) {
    const MutexLock lock(mutex_);
    if (waiting_.erase(node) == 0) return;
    results_.emplace(node, std::move(result));
    if (waiting_.empty()) done_(std::move(results_));
  }

 private:
  Mutex mutex_;
  std::set<NodeId> waiting_ ABSL_GUARDED_BY(mutex_);
  Results results_ ABSL_GUARDED_BY(mutex_);
  Completion<Results> done_ ABSL_GUARDED_BY(mutex_);
};

bool IsLostCall(const Status& status) {
  return ReasonOf(status) == Reason::kDeadlineExceeded || ReasonOf(status) == Reason::kUnreachable;
}

Status ExplainExclusion(const Status& status) {
  return IsLostCall(status) ? Error(Reason::kUnreachable, "the node does not respond") : status;
}

// The encoded key that a row belongs to; empty if it has none.
std::string_view KeyOfDigestedRow(StatePart part, std::string_view row) {
  std::string_view key;
  Timestamp timestamp;
  kv::LockTag tag = kv::LockTag::kLock;
  kv::TxnId txn;
  const bool valid = part == StatePart::kKeys ? kv::SplitVersionKey(row, key, timestamp)
                                              : kv::SplitLockRowKey(row, tag, key, txn);
  return valid ? key : std::string_view();
}

// It names no key, because logs and /readyz show it.
std::string DescribeFinding(GroupId group, const ReplicaReport& report) {
  if (!IsFinding(report.verdict)) return "";
  std::string_view what = "differs from the majority";
  if (report.verdict == ReplicaVerdict::kCorrupt) what = "is corrupt";
  if (report.verdict == ReplicaVerdict::kNoMajority) {
    what = "differs from another, and there is no majority";
  }
  return fmt::format(
      "the replica of {} on node {} {}: run `kvctl verify --shard {}`, and see docs/verify.md",
      group == kDirectoryGroup ? "the directory" : fmt::format("shard {}", group.value()),
      report.node.value(), what, group.value());
}

}  // namespace

std::set<NodeId> NodesToCompare(const raft::Configuration& configuration) {
  std::set<NodeId> nodes = configuration.voters;
  nodes.insert(configuration.outgoing.begin(), configuration.outgoing.end());
  nodes.insert(configuration.learners.begin(), configuration.learners.end());
  return nodes;
}

ReplicaCheck::ReplicaCheck(Options options, World world)
    : options_(std::move(options)),
      world_(std::move(world)),
      members_(options_.members),
      comparison_(members_) {}

Status ReplicaCheck::Interruption() const {
  if (world_.scope->stopping()) return StoppingError();
  return world_.interrupted->load() ? Error(Reason::kCancelled, "interrupted") : absl::OkStatus();
}

Task<StatusOr<VerifyReport>> ReplicaCheck::Run() {
  const MonoTime deadline = world_.clock->Now() + kCheckBeginTimeout;
  Status begun;
  for (std::uint64_t attempt = 0;; ++attempt) {
    begun = co_await Begin(attempt);
    if (begun.ok() || !Interruption().ok() || world_.clock->Now() >= deadline) break;
    co_await Finish({});
    if (attempt > 0) co_await SleepFor(kCheckPauseMax);
  }
  if (!begun.ok()) {
    for (const NodeId node : members_) comparison_.Exclude(node, begun);
  }
  if (MayContinue()) co_await AwaitCaptures();
  co_await ComparePart(StatePart::kKeys);
  co_await ComparePart(StatePart::kLocks);
  const Status interrupted = Interruption();
  VerifyReport report{.group = options_.request.group, .index = index_, .bytes_read = bytes_read_};
  if (interrupted.ok()) report.replicas = comparison_.Reports();
  co_await Finish(report.replicas);
  if (!interrupted.ok()) co_return interrupted;
  co_return report;
}

Task<Status> ReplicaCheck::Begin(std::uint64_t attempt) {
  capture_id_ = world_.random->Next();
  comparison_ = ReplicaComparison(members_);
  const Results prepared = co_await Prepare();
  Status busy;
  std::vector<NodeId> leaders;
  for (const auto& [node, result] : prepared) {
    if (result.ok()) {
      prepared_.insert(node);
      if (!result->members().empty()) leaders.push_back(node);
    } else if (ReasonOf(result.status()) == Reason::kOverloaded) {
      busy = Error(Reason::kOverloaded,
                   fmt::format("node {} takes part in too many checks", node.value()));
    } else {
      comparison_.Exclude(node, ExplainExclusion(result.status()));
    }
  }
  if (!busy.ok()) co_return busy;
  if (leaders.empty()) {
    // Waiting for a leader is pointless if there is nothing to compare.
    co_return comparison_.CanContinue() ? Error(Reason::kNoQuorum, "the group has no leader")
                                        : absl::OkStatus();
  }
  // A deposed leader may not know it yet.
  const NodeId leader = leaders[attempt % leaders.size()];
  std::set<NodeId> members;
  for (const std::uint64_t node : prepared.at(leader)->members()) members.emplace(node);
  if (members != members_) {
    members_ = std::move(members);
    comparison_ = ReplicaComparison(members_);
    co_return Error(Reason::kShardBusy, "the group is changing its members");
  }
  if (!comparison_.CanContinue()) co_return absl::OkStatus();
  Requests proposal;
  (proposal[leader] = NewRequest()).mutable_propose();
  const Results proposed = co_await Exchange(std::move(proposal), kCheckPrepareTimeout);
  const StatusOr<Response>& entry = proposed.at(leader);
  if (!entry.ok()) co_return Annotate(entry.status(), "the group did not commit the check's entry");
  index_ = raft::Index(entry->index());
  co_return absl::OkStatus();
}

Task<ReplicaCheck::Results> ReplicaCheck::Prepare() {
  const MonoTime deadline = world_.clock->Now() + kCheckPrepareTimeout;
  Requests requests;
  for (const NodeId node : members_) {
    (requests[node] = NewRequest()).mutable_prepare()->set_automatic(options_.automatic);
  }
  Results results = co_await Exchange(requests, kCheckPrepareTimeout);
  for (const auto& [node, result] : results) {
    if (ReasonOf(result.status()) != Reason::kUnreachable) requests.erase(node);
  }
  const Duration left = deadline - world_.clock->Now() - kCheckReconnectPause;
  if (requests.empty() || left <= Duration(0)) co_return results;
  co_await SleepFor(kCheckReconnectPause);
  Results retried = co_await Exchange(std::move(requests), left);
  for (auto& [node, result] : retried) results[node] = std::move(result);
  co_return results;
}

Task<> ReplicaCheck::AwaitCaptures() {
  const MonoTime deadline = world_.clock->Now() + kCheckApplyTimeout;
  Responses polled;
  for (Backoff backoff(kCheckPauseMin, kCheckPauseMax, world_.random->Next()); MayContinue();) {
    polled = co_await Step({});
    const bool all =
        std::ranges::all_of(polled, [](const auto& one) { return one.second.index(); });
    if (all || world_.clock->Now() >= deadline) break;
    co_await SleepFor(backoff.Next());
  }
  ReplicaComparison::Digests sessions;
  ReplicaComparison::Digests metadata;
  for (const auto& [node, summary] : polled) {
    if (summary.index() == 0) {
      comparison_.Exclude(
          node, Error(Reason::kNotReady,
                      fmt::format("it lags, and has not applied log entry {}", index_.value())));
      continue;
    }
    horizon_ = std::max(horizon_, Timestamp(summary.safe_point()));
    sessions[node] = summary.sessions_digest();
    metadata[node] = summary.metadata_digest();
  }
  if (Planted(Plant::kVerifyBelowSafePoint)) horizon_ = Timestamp();
  if (!MayContinue()) co_return;
  comparison_.Compare(StatePart::kSessions, "", sessions);
  comparison_.Compare(StatePart::kMetadata, "", metadata);
}

Task<> ReplicaCheck::ComparePart(StatePart part) {
  for (Span rest{.part = part}; MayContinue();) {
    std::optional<std::string> end = co_await ComparePage(rest);
    if (!end) continue;
    if (end->empty()) break;
    rest.start = *std::move(end);
  }
}

Task<std::optional<std::string>> ReplicaCheck::ComparePage(Span span) {
  const NodeId first = *comparison_.active().begin();
  Requests requests{{first, DigestRequestFor(span, /*list_rows=*/false)}};
  Responses responses = co_await Step(std::move(requests));
  if (!responses.contains(first)) co_return std::nullopt;
  span.end = responses[first].resume();
  ReplicaComparison::Digests sums{{first, responses[first].digest()}};
  const std::uint64_t bytes = responses[first].bytes_read();
  // A replica with more rows or more garbage in the span needs several steps.
  Requests unfinished;
  for (const NodeId node : comparison_.active()) {
    if (node != first) unfinished[node] = DigestRequestFor(span, /*list_rows=*/false);
  }
  while (!unfinished.empty() && MayContinue()) {
    responses = co_await Step(unfinished);
    for (auto& [node, request] : std::exchange(unfinished, {})) {
      if (!responses.contains(node)) continue;
      sums[node] += responses[node].digest();
      request.mutable_digest()->set_start(responses[node].resume());
      if (!responses[node].resume().empty()) unfinished[node] = std::move(request);
    }
  }
  std::set<std::uint64_t> distinct;
  for (const NodeId node : comparison_.active()) distinct.insert(sums[node]);
  if (distinct.size() > 1) {
    co_await CompareRows(span);
  } else {
    comparison_.SkipEqualKeys();
  }
  bytes_read_ += bytes;
  if (world_.on_progress) world_.on_progress(bytes_read_);
  co_return span.end;
}

Task<> ReplicaCheck::CompareRows(Span span) {
  while (MayContinue()) {
    Requests requests;
    for (const NodeId node : comparison_.active()) {
      requests[node] = DigestRequestFor(span, /*list_rows=*/true);
    }
    const Responses pages = co_await Step(std::move(requests));
    // All replicas have listed their rows up to here; empty: to the end of the span.
    std::string listed;
    for (const auto& [node, page] : pages) {
      if (!page.resume().empty() && (listed.empty() || page.resume() < listed)) {
        listed = page.resume();
      }
    }
    std::map<std::string_view, ReplicaComparison::Digests> rows;
    for (const auto& [node, page] : pages) {
      for (const Response::Row& row : page.rows()) {
        if (listed.empty() || row.key() < listed) rows[row.key()][node] = row.digest();
      }
    }
    for (const auto& [row, digests] : rows) {
      comparison_.Compare(span.part, KeyOfDigestedRow(span.part, row), digests);
    }
    if (listed.empty()) break;
    span.start = std::move(listed);
  }
}

Task<> ReplicaCheck::Finish(std::vector<ReplicaReport> reports) {
  Request request = NewRequest();
  Request::Finish& finish = *request.mutable_finish();
  for (const ReplicaReport& report : reports) {
    if (report.verdict == ReplicaVerdict::kNotChecked) continue;
    Request::Finish::Finding& finding = *finish.add_findings();
    finding.set_node_id(report.node.value());
    finding.set_problem(DescribeFinding(options_.request.group, report));
  }
  Requests requests;
  for (const NodeId node : members_) {
    // A node that did not respond may have prepared all the same, but is not waited for.
    if (!prepared_.contains(node)) {
      world_.send(node, request, kCheckPrepareTimeout, [](const StatusOr<Response>&) {});
    }
  }
  for (const NodeId node : std::exchange(prepared_, {})) requests[node] = request;
  co_await Exchange(std::move(requests), kCheckPrepareTimeout);
}

Task<ReplicaCheck::Results> ReplicaCheck::Exchange(Requests requests, Duration timeout) {
  if (requests.empty()) co_return Results();
  std::set<NodeId> nodes;
  for (const auto& [node, request] : requests) nodes.insert(node);
  Strand& strand = world_.scope->strand();
  TimerId timer = 0;
  Results results = co_await AwaitCallback<Results>([&](Completion<Results> done) {
    const auto gather = std::make_shared<StepGather>(nodes, std::move(done));
    timer = strand.After(timeout, [gather, nodes] {
      for (const NodeId node : nodes)
        gather->Set(node, Error(Reason::kDeadlineExceeded, "timeout"));
    });
    for (const auto& [node, request] : requests) {
      world_.send(node, request, timeout, [gather, from = node](StatusOr<Response> result) {
        gather->Set(from, std::move(result));
      });
    }
  });
  strand.Cancel(timer);
  co_return results;
}

Task<ReplicaCheck::Responses> ReplicaCheck::Step(Requests requests) {
  const TokenBucket::Rate rate{.per_second =
                                   static_cast<double>(options_.request.bytes_per_second)};
  Duration delay(0);
  for (const auto& [node, request] : requests) {
    delay = std::max(delay, read_limits_[node].Delay(rate, world_.clock->Now()));
  }
  if (delay > Duration(0)) co_await SleepFor(delay);
  const MonoTime began = world_.clock->Now();
  for (const NodeId node : comparison_.active()) {
    if (requests.contains(node)) continue;
    (requests[node] = NewRequest()).mutable_poll()->set_index(index_.value());
  }
  Responses responses;
  // A step changes nothing, so one that got no response is sent once more.
  for (const bool last : {false, true}) {
    if (last && !requests.empty()) co_await SleepFor(kCheckReconnectPause);
    Results results = co_await Exchange(requests, kCheckStepTimeout);
    for (auto& [node, result] : results) {
      if (!last && IsLostCall(result.status())) continue;
      requests.erase(node);
      if (result.ok()) {
        read_limits_[node].Charge(rate, began, result->bytes_read());
        responses[node] = *std::move(result);
      } else {
        comparison_.Exclude(node, ExplainExclusion(result.status()));
      }
    }
  }
  co_return responses;
}

ReplicaCheck::Request ReplicaCheck::NewRequest() const {
  Request request;
  request.set_group_id(options_.request.group.value());
  request.set_capture_id(capture_id_);
  return request;
}

ReplicaCheck::Request ReplicaCheck::DigestRequestFor(const Span& span, bool list_rows) const {
  Request request = NewRequest();
  Request::Digest& digest = *request.mutable_digest();
  digest.set_locks(span.part == StatePart::kLocks);
  digest.set_start(span.start);
  digest.set_end(span.end);
  digest.set_horizon(horizon_.value());
  digest.set_bytes_max(options_.page_bytes);
  digest.set_list_rows(list_rows);
  return request;
}

}  // namespace flotilla
