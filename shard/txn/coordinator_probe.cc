#include "shard/txn/coordinator_probe.h"

#include "shard/wire/wait_report.h"

namespace flotilla {
namespace {

constexpr Duration kCoordinatorProbePause = std::chrono::milliseconds(40);

}  // namespace

void CoordinatorProbe::Probe(NodeId node) {
  {
    const MutexLock lock(mutex_);
    MonoTime& next = next_[node];
    if (world_.clock->Now() < next) return;
    next = MonoTime::max();
  }
  world_.calls->Call(node, raft::PeerMethod::kOpenTxns, Bytes(EncodeTxnIds({})), timeout_, {},
                     [this, node](const StatusOr<Bytes>& response) {
                       {
                         const MutexLock lock(mutex_);
                         next_[node] = world_.clock->Now() + kCoordinatorProbePause;
                       }
                       const Reason reason = ReasonOf(response.status());
                       if (reason == Reason::kUnreachable || reason == Reason::kDeadlineExceeded) {
                         world_.on_silent(node);
                       }
                     });
}

}  // namespace flotilla
