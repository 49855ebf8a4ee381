#include "shard/routing/cross_shard_requests.h"

#include "kv/types/shard_range.h"
#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

// How often a read is retried at a newer timestamp.
constexpr int kSnapshotRetriesMax = 5;

void RespondToTicket(const Ticket& ticket, GatewayAnswer answer) {
  AnswerCollector answers;
  answers.Add(ticket, std::move(answer));
}

void FailTicket(const Ticket& ticket, const Status& status) {
  AnswerCollector answers;
  answers.Fail(ticket, status);
}

}  // namespace

CrossShardRequests::CrossShardRequests(const Directory* directory, Strand* strand,
                                       AsOfGate* timestamps, SubmitParts submit)
    : scatter_world_{.image = [directory] { return directory->image(); },
                     .strand = strand,
                     .submit = std::move(submit)},
      timestamps_(timestamps) {}

void CrossShardRequests::Serve(const Ticket& ticket) {
  if (!ticket.batch->Begin(ticket.slot)) return;
  // This is a part of a larger request whose shard has split. Its submitter splits it again.
  if (ticket.batch->rerouter() == nullptr) {
    FailTicket(ticket, kv::WrongShard(ticket.group, {}));
    return;
  }
  const GatewayRequest& request = ticket.request();
  auto respond = [ticket](GatewayAnswer answer) { RespondToTicket(ticket, std::move(answer)); };
  if (const auto* const write = std::get_if<WriteCall>(&request.call)) {
    spanning_writes_(*write, request.deadline, std::move(respond));
    return;
  }
  // A locking read needs no snapshot: its keys cannot change until all parts have been read. An
  // asynchronous leader assigns timestamps ahead of the oracle's, and a read must see those writes.
  const bool needs_snapshot =
      request.read_by != ReadBy::kAnyReplica && LockOf(request) == nullptr &&
      ConsistencyOf(request) == kv::Consistency::kLinearizable && !AsOf(request) &&
      !MeetsAsynchronous(request, *scatter_world_.image());
  if (needs_snapshot) {
    ReadAtNewTimestamp(ticket, 0);
  } else {
    Scatter::Start(scatter_world_, request, std::move(respond));
  }
}

void CrossShardRequests::TakeDelegated(std::vector<Ticket>& tickets) {
  std::erase_if(tickets, [this](const Ticket& ticket) {
    const auto* const write = std::get_if<WriteCall>(&ticket.request().call);
    if (write == nullptr || !write->is_delegated()) return false;
    if (!ticket.batch->Begin(ticket.slot)) return true;
    WriteCall call = *write;
    if (ticket.batch->LostWrite(ticket.slot))
      call.guards = ForDelegation(call.guards.get(), /*resent=*/true);
    spanning_writes_(std::move(call), ticket.request().deadline,
                     std::bind_front(RespondToTicket, ticket));
    return true;
  });
}

void CrossShardRequests::ReadAtNewTimestamp(const Ticket& ticket, int retries) {
  timestamps_->Fresh(ticket.request().deadline, [this, ticket,
                                                 retries](const StatusOr<Timestamp>& now) {
    if (!now.ok()) {
      FailTicket(ticket, now.status());
      return;
    }
    GatewayRequest request = ticket.request();
    SetScatterTimestamp(request, *now);
    Scatter::Start(scatter_world_, request, [this, ticket, retries](GatewayAnswer answer) {
      // A keyspace that retains no history may have collected the versions already.
      if (ReasonOf(answer.status) == Reason::kTimestampTooOld && retries < kSnapshotRetriesMax) {
        ReadAtNewTimestamp(ticket, retries + 1);
      } else {
        RespondToTicket(ticket, std::move(answer));
      }
    });
  });
}

}  // namespace flotilla
