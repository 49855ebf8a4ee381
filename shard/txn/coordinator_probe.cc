#include "shard/txn/coordinator_probe.h"

#include <algorithm>

#include "shard/wire/wait_report.h"

namespace flotilla {
namespace {

constexpr Duration kCoordinatorProbePause = std::chrono::milliseconds(40);

}  // namespace

void CoordinatorProbe::Probe(NodeId node, kv::TxnId txn) {
  {
    const MutexLock lock(mutex_);
    Peer& peer = peers_[node];
    peer.oldest_blocker = std::min(peer.oldest_blocker, txn);
    if (world_.clock->Now() < peer.next) return;
    peer.next = MonoTime::max();
  }
  world_.calls->Call(node, raft::PeerMethod::kOpenTxns, Bytes(EncodeTxnIds({})), timeout_, {},
                     std::bind_front(&CoordinatorProbe::OnResponse, this, node));
}

void CoordinatorProbe::OnResponse(NodeId node, const StatusOr<Bytes>& response) {
  Peer peer{.next = world_.clock->Now() + kCoordinatorProbePause};
  {
    const MutexLock lock(mutex_);
    std::swap(peer, peers_[node]);
  }
  const Reason reason = ReasonOf(response.status());
  if (reason == Reason::kUnreachable || reason == Reason::kDeadlineExceeded) {
    world_.on_orphans(node, kv::TxnId(UINT64_MAX));
  }
  if (!response.ok()) return;
  const auto first = DecodeTxnIds(response->view());
  if (first.ok() && !first->empty() && peer.oldest_blocker < first->front()) {
    world_.on_orphans(node, first->front());
  }
}

}  // namespace flotilla
