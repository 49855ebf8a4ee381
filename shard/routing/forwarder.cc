#include "shard/routing/forwarder.h"

#include <algorithm>
#include <iterator>
#include <set>
#include <utility>

#include "shard/request/answers.h"
#include "shard/request/request_kinds.h"
#include "shard/routing/forward_chunks.h"
#include "shard/wire/forward_codec.h"

namespace flotilla {
namespace {

constexpr Duration kLinkRecoveryMax = std::chrono::seconds(3);
constexpr Duration kRepeatAfter = std::chrono::milliseconds(500);
constexpr Duration kRepeatCheckPeriod = kRepeatAfter / 4;
// These two keep the copies from overloading a link that broke under load.
constexpr Duration kRepeatAgainAfter = 3 * kRepeatAfter;
constexpr std::size_t kRepeatedBytesMax = 2 << 20;

}  // namespace

Forwarder::Forwarder(std::uint64_t first_id, const Clock* clock, Strand* strand,
                     raft::PeerCalls* calls, LeaderCache* leaders, RetryQueue* retries)
    : clock_(clock),
      strand_(strand),
      calls_(calls),
      leaders_(leaders),
      retries_(retries),
      next_id_(first_id) {
  calls_->Handle(raft::PeerMethod::kForwardAnswers,
                 [this](NodeId, std::uint64_t id, const Bytes& body,
                        const raft::PeerCalls::Reply&) { OnResponses(id, body); });
}

void Forwarder::Forward(GroupId group, NodeId to, std::vector<Ticket> tickets, raft::Term term) {
  std::erase_if(tickets, [](const Ticket& ticket) { return !ticket.batch->Begin(ticket.slot); });
  const auto weigh = [](const Ticket& ticket) { return WeightOf(ticket.request()); };
  SendInChunks(std::move(tickets), weigh, [&](std::vector<Ticket> chunk) {
    const MonoTime now = clock_->Now();
    Bytes body(EncodeForwardedRequests(group, chunk, now, term));
    std::uint64_t id = 0;
    {
      const MutexLock lock(mutex_);
      id = next_id_++;
      const std::size_t open = chunk.size();
      in_flight_[id] = {.group = group,
                        .to = to,
                        .tickets = std::move(chunk),
                        .open = open,
                        .overdue_at = now + kRepeatAfter};
    }
    calls_->Notify(to, raft::PeerMethod::kForwardRequests, id, std::move(body));
  });
}

void Forwarder::OnResponses(std::uint64_t id, const Bytes& body) {
  StatusOr<std::vector<GatewayAnswer>> decoded = DecodeForwardedAnswers(body.view());
  if (!decoded.ok()) return;
  std::vector<std::pair<Ticket, GatewayAnswer>> answered;
  {
    const MutexLock lock(mutex_);
    const auto found = in_flight_.find(id);
    if (found == in_flight_.end()) return;
    Message& message = found->second;
    for (GatewayAnswer& answer : *decoded) {
      if (answer.id >= message.tickets.size()) continue;
      Ticket& ticket = message.tickets[answer.id];
      if (!ticket.batch) continue;  // A duplicate response, or the request was recalled.
      answered.emplace_back(std::exchange(ticket, Ticket()), std::move(answer));
      --message.open;
    }
    if (message.open == 0) in_flight_.erase(found);
  }
  std::vector<Ticket> retry;
  AnswerCollector answers;
  for (auto& [ticket, answer] : answered) {
    const Reason reason = ReasonOf(answer.status);
    if (reason == Reason::kNotLeader || reason == Reason::kNodeStopping) {
      leaders_->Update(ticket.group, LeaderNamedBy(answer.status));
      if (ticket.batch->Return(ticket.slot)) retry.push_back(std::move(ticket));
      continue;
    }
    // A delegate that stops gives up its writes, and the next one finds their outcome.
    const auto* const write = std::get_if<WriteCall>(&ticket.request().call);
    if (reason == Reason::kOutcomeUnknown && write != nullptr && write->is_delegated() &&
        IsIdempotent(ticket.request())) {
      if (ticket.batch->Lost(ticket.slot)) retry.push_back(std::move(ticket));
      continue;
    }
    if (answer.status.ok() && !Fits(ticket.request(), answer)) {
      answer.status = Error(ticket.is_write() ? Reason::kOutcomeUnknown : Reason::kInternal,
                            "the leader sent a response that does not match the request");
    }
    answers.Add(ticket, std::move(answer));
  }
  answers.Flush();
  retries_->Park(std::move(retry));
}

template <class Select>
void Forwarder::Recall(Select select, bool idempotent_only) {
  std::vector<Ticket> recalled;
  {
    const MutexLock lock(mutex_);
    for (auto entry = in_flight_.begin(); entry != in_flight_.end();) {
      Message& message = entry->second;
      if (!select(message)) {
        ++entry;
        continue;
      }
      for (Ticket& ticket : message.tickets) {
        if (!ticket.batch || (idempotent_only && !IsIdempotent(ticket.request()))) continue;
        recalled.push_back(std::exchange(ticket, Ticket()));
        --message.open;
      }
      entry = message.open == 0 ? in_flight_.erase(entry) : std::next(entry);
    }
  }
  std::vector<Ticket> retry;
  AnswerCollector answers;
  for (Ticket& ticket : recalled) {
    if (!IsIdempotent(ticket.request())) {
      answers.Fail(ticket, GivenUp(true, "the connection to the leader broke"));
    } else if (ticket.batch->Lost(ticket.slot)) {
      retry.push_back(std::move(ticket));
    }
  }
  answers.Flush();
  retries_->Park(std::move(retry));
}

void Forwarder::OnUnreachable(NodeId node) {
  Recall([&](const Message& message) { return message.to == node; }, /*idempotent_only=*/false);
  {
    const MutexLock lock(mutex_);
    if (!broken_at_.insert_or_assign(node, clock_->Now()).second) return;
  }
  strand_->After(kRepeatAfter, [this, node] { RepeatOverdue(node); });
}

void Forwarder::RepeatOverdue(NodeId node) {
  const MonoTime now = clock_->Now();
  // A copy has the ids of its original, so the first response to either counts.
  std::map<std::uint64_t, ForwardedRequests> copies;
  bool recovered = false;
  {
    const MutexLock lock(mutex_);
    recovered = now - broken_at_.at(node) > kLinkRecoveryMax;
    if (recovered) broken_at_.erase(node);
    for (auto& [id, message] : in_flight_) {
      if (message.to != node || now < message.overdue_at) continue;
      message.overdue_at = now + kRepeatAgainAfter;
      for (std::size_t i = 0; i < message.tickets.size(); ++i) {
        const Ticket& ticket = message.tickets[i];
        if (!ticket.batch || WeightOf(ticket.request()) > kRepeatedBytesMax ||
            !IsIdempotent(ticket.request()) || !ticket.batch->Lost(ticket.slot) ||
            !ticket.batch->Begin(ticket.slot)) {
          continue;
        }
        copies[id].group = message.group;
        copies[id].requests.emplace_back(ticket.request()).id = i;
      }
    }
  }
  for (const auto& [id, copy] : copies) {
    calls_->Notify(node, raft::PeerMethod::kForwardRequests, id,
                   Bytes(EncodeForwardedRequests(copy, now)));
  }
  if (!recovered) strand_->After(kRepeatCheckPeriod, [this, node] { RepeatOverdue(node); });
}

bool Forwarder::HasUnrepeatableWrites() {
  const MutexLock lock(mutex_);
  return std::ranges::any_of(in_flight_, [](const auto& message) {
    return std::ranges::any_of(message.second.tickets, [](const Ticket& ticket) {
      return ticket.batch && !ticket.batch->Answered(ticket.slot) &&
             !IsIdempotent(ticket.request());
    });
  });
}

void Forwarder::OnReconnected(NodeId node) {
  Recall([&](const Message& message) { return message.to == node; }, /*idempotent_only=*/true);
}

void Forwarder::OnNewLeader(GroupId group, NodeId leader) {
  const auto is_misdirected = [&](const Message& message) {
    return message.group == group && message.to != leader;
  };
  Recall(is_misdirected, /*idempotent_only=*/true);
  if (!leader) return;
  std::set<NodeId> deposed;
  {
    const MutexLock lock(mutex_);
    for (const auto& [id, message] : in_flight_) {
      if (is_misdirected(message)) deposed.insert(message.to);
    }
  }
  for (const NodeId node : deposed) {
    leaders_->Probe(group, node, [this, group, node] {
      Recall([&](const Message& message) { return message.group == group && message.to == node; },
             /*idempotent_only=*/false);
    });
  }
}

void Forwarder::DropAnswered() {
  const auto is_answered = [](const Ticket& ticket) {
    return !ticket.batch || ticket.batch->Answered(ticket.slot);
  };
  std::map<std::uint64_t, Message> dropped;  // Destroyed after the unlock; see Ticket.
  const MutexLock lock(mutex_);
  for (auto next = in_flight_.begin(); next != in_flight_.end();) {
    const auto entry = next++;
    if (std::ranges::all_of(entry->second.tickets, is_answered)) {
      dropped.insert(in_flight_.extract(entry));
    }
  }
}

void Forwarder::Clear() {
  // Releasing the last ticket of a batch runs its sink's code, so it happens after the unlock.
  std::map<std::uint64_t, Message> dropped;
  const MutexLock lock(mutex_);
  dropped.swap(in_flight_);
}

}  // namespace flotilla
