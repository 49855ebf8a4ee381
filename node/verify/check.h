// ReplicaCheck: coordinates one comparison of a group's replicas (README.md has the protocol).
//
// It holds one page of each replica at a time, and is the only place that throttles the reading.
// It belongs to the verify strand; `World::interrupted` may be set on any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "base/random.h"
#include "base/task.h"
#include "base/token_bucket.h"
#include "flotilla/internal/verify_calls.pb.h"
#include "node/verify/comparison.h"
#include "node/verify/verification.h"

namespace flotilla {

// All voters and learners.
std::set<NodeId> NodesToCompare(const raft::Configuration& configuration);

class ReplicaCheck {
 public:
  using Request = internal::VerifyStepRequest;
  using Response = internal::VerifyStepResponse;
  // Sends a step to any node, this one included. The callback runs on any thread, or never.
  using Send = std::function<void(NodeId, const Request&, Duration timeout,
                                  UniqueFunction<void(StatusOr<Response>)>)>;

  struct Options {
    VerifyRequest request;
    // As far as this node knows. The group's leader corrects them.
    std::set<NodeId> members;
    std::uint64_t page_bytes = kVerifyPageBytesMax;
    bool automatic = false;
  };
  // The pointers outlive the check.
  struct World {
    const Clock* clock = nullptr;
    TaskScope* scope = nullptr;
    Random* random = nullptr;
    const std::atomic<bool>* interrupted = nullptr;
    Send send;
    std::function<void(std::uint64_t bytes_read)> on_progress;
  };
  ReplicaCheck(Options options, World world);

  // Call it once. Fails only with CANCELLED or NODE_STOPPING.
  Task<StatusOr<VerifyReport>> Run();

 private:
  using Requests = std::map<NodeId, Request>;
  using Results = std::map<NodeId, StatusOr<Response>>;
  using Responses = std::map<NodeId, Response>;
  // The rows from `start` to `end`, as in kv::DigestRequest.
  struct Span {
    StatePart part = StatePart::kKeys;
    std::string start = {};
    std::string end = {};
  };

  // Has the replicas expect a new capture, and the leader commit its entry.
  Task<Status> Begin(std::uint64_t attempt);
  // Has all members expect the capture. An unreachable one gets a second attempt.
  Task<Results> Prepare();
  // Waits for the captures, compares their summaries, and sets the horizon.
  Task<> AwaitCaptures();
  Task<> ComparePart(StatePart part);
  // Compares the page of the first replica that begins at `span.start`, and returns its end.
  // Returns nothing if that replica was excluded instead.
  Task<std::optional<std::string>> ComparePage(Span span);
  // Finds the rows that differ.
  Task<> CompareRows(Span span);
  // Releases the captures, and tells the replicas' nodes the verdicts.
  Task<> Finish(std::vector<ReplicaReport> reports);

  // Sends the requests at the same time, and returns a result for each.
  Task<Results> Exchange(Requests requests, Duration timeout);
  // Sends the requests, and polls the other active replicas so that they keep their captures.
  // Keeps to the rate first, and excludes the replicas that fail.
  Task<Responses> Step(Requests requests);
  Request NewRequest() const;
  Request DigestRequestFor(const Span& span, bool list_rows) const;
  Status Interruption() const;
  bool MayContinue() const { return Interruption().ok() && comparison_.CanContinue(); }

  const Options options_;
  const World world_;
  std::set<NodeId> members_;
  // The nodes that may hold the capture.
  std::set<NodeId> prepared_;
  ReplicaComparison comparison_;
  std::uint64_t capture_id_ = 0;
  raft::Index index_;
  // The largest safe point of the replicas.
  Timestamp horizon_;
  std::uint64_t bytes_read_ = 0;
  // Limits the bytes that each replica reads.
  std::map<NodeId, TokenBucket> read_limits_;
};

}  // namespace flotilla
