// Collector: asks all members for their reports, and diagnoses the cluster. It also responds to the
// collectors of other nodes.
//
// It changes nothing and needs no quorum. Any thread may call it. Construct it before the node
// starts, and stop the transport and the executor before destroying it.
#pragma once

#include <atomic>
#include <memory>

#include "base/function.h"
#include "server/auth/caller.h"
#include "server/diagnostics/node_reporter.h"
#include "shard/oracle/store_clock.h"

namespace flotilla::diagnostics {

class Collector {
 public:
  explicit Collector(NodeReporter::World world);

  // Call it once the node has started.
  void Start() { reporter_.Start(); }

  // The caller has checked that `permit` is a monitor's. NOT_READY if the node is no member, and
  // OVERLOADED if too many calls are in progress. `done` runs on any thread.
  using Done = UniqueFunction<void(StatusOr<v1::DiagnoseResponse>)>;
  void Diagnose(v1::DiagnoseRequest request, auth::Permit permit, Done done);

 private:
  // The state of one call. It and the methods below belong to `strand_`.
  struct Round;
  Status Begin(const std::shared_ptr<Round>& round);
  void FindClusterTime(const std::shared_ptr<Round>& round);
  void Ask(const std::shared_ptr<Round>& round, const Bytes& body, v1::MemberSnapshot* member);
  void Finish(Round& round);

  const Clock* const clock_;
  Node* const node_;
  const std::unique_ptr<Strand> strand_;
  NodeReporter reporter_;
  StoreClock oracle_time_{clock_};
  std::atomic<int> rounds_{0};
};

}  // namespace flotilla::diagnostics
