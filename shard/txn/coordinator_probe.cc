#include "shard/txn/coordinator_probe.h"

#include <algorithm>

#include "shard/wire/wait_report.h"

namespace flotilla {
namespace {

constexpr Duration kCoordinatorProbePause = std::chrono::milliseconds(40);
// After a longer time without probes, the earlier ones say nothing about the node.
constexpr Duration kProbeSeriesGap = std::chrono::seconds(2);

}  // namespace

void CoordinatorProbe::Probe(NodeId node, kv::TxnId txn) {
  {
    const MutexLock lock(mutex_);
    Peer& peer = peers_[node];
    peer.oldest_blocker = std::min(peer.oldest_blocker, txn);
    if (world_.clock->Now() < peer.next) return;
    if (world_.clock->Now() - peer.next > kProbeSeriesGap) peer.overdue_since.reset();
    peer.next = MonoTime::max();
  }
  world_.calls->Call(node, raft::PeerMethod::kOpenTxns, Bytes(EncodeTxnIds({})), timeout_, {},
                     std::bind_front(&CoordinatorProbe::OnResponse, this, node));
}

void CoordinatorProbe::OnResponse(NodeId node, const StatusOr<Bytes>& response) {
  const MonoTime now = world_.clock->Now();
  const Reason reason = ReasonOf(response.status());
  Peer peer{.next = now + kCoordinatorProbePause};
  {
    const MutexLock lock(mutex_);
    Peer& known = peers_[node];
    if (reason == Reason::kDeadlineExceeded) peer.overdue_since = known.overdue_since.value_or(now);
    std::swap(peer, known);
  }
  if (reason == Reason::kUnreachable) world_.on_orphans({.coordinator = node});
  if (reason == Reason::kDeadlineExceeded) {
    world_.on_orphans({.coordinator = node, .overdue = now - peer.overdue_since.value_or(now)});
  }
  if (!response.ok()) return;
  const auto first = DecodeTxnIds(response->view());
  if (first.ok() && !first->empty() && peer.oldest_blocker < first->front()) {
    world_.on_orphans({.coordinator = node, .before = first->front()});
  }
}

}  // namespace flotilla
