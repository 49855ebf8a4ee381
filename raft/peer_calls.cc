#include "raft/peer_calls.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "base/check.h"

namespace flotilla::raft {

PeerCalls::PeerCalls(Transport* transport, const Clock* clock, Strand* strand,
                     std::uint64_t first_id)
    : transport_(transport), clock_(clock), strand_(strand), next_id_(first_id) {
  CHECK(transport_ != nullptr);
  CHECK(clock_ != nullptr);
}

PeerCalls::~PeerCalls() { Stop(); }

void PeerCalls::SetSelf(NodeId self) { self_ = self; }

void PeerCalls::Handle(PeerMethod method, Handler handler) {
  handlers_[static_cast<std::uint32_t>(method)] = std::move(handler);
}

void PeerCalls::Call(NodeId to, PeerMethod method, Bytes body, Duration timeout, Options options,
                     UniqueFunction<void(StatusOr<Bytes>)> done) {
  raft::Call call;
  const LegacyForm* const legacy = SetRequest(call, method, std::move(body));
  timeout += 2 * RoundTrip(to);
  {
    std::unique_lock lock(mutex_);
    if (stopped_) {
      lock.unlock();
      done(Error(Reason::kNodeStopping, "this node is stopping: try another node"));
      return;
    }
    call.id = next_id_++;
    Waiting& waiting = waiting_[call.id];
    waiting.to = to;
    waiting.method = call.method;
    waiting.legacy = legacy;
    waiting.deadline = clock_->Now() + timeout;
    waiting.done = std::move(done);
    WatchUntil(waiting.deadline);
  }
  call.bulk = options.bulk;
  Send(to, std::move(call));
}

void PeerCalls::WatchUntil(MonoTime deadline) {
  if (deadline >= watched_until_) return;
  watched_until_ = deadline;
  strand_->After(deadline - clock_->Now(), [this, alive = std::weak_ptr<bool>(alive_), deadline] {
    if (!alive.expired()) ExpireDue(deadline);
  });
}

void PeerCalls::ExpireDue(MonoTime watched_until) {
  std::vector<std::uint64_t> due;
  {
    std::lock_guard lock(mutex_);
    if (watched_until != watched_until_) return;  // another was to be looked at before
    watched_until_ = MonoTime::max();
    const MonoTime now = clock_->Now();
    MonoTime next = MonoTime::max();
    for (const auto& [id, waiting] : waiting_) {
      if (waiting.deadline <= now) {
        due.push_back(id);
      } else {
        next = std::min(next, waiting.deadline);
      }
    }
    WatchUntil(next);
  }
  for (const std::uint64_t id : due) {
    Finish(id, Error(Reason::kDeadlineExceeded, "the peer did not respond in time"));
  }
}

void PeerCalls::Notify(NodeId to, PeerMethod method, std::uint64_t id, Bytes body) {
  raft::Call call;
  call.id = id;
  SetRequest(call, method, std::move(body));
  Send(to, std::move(call));
}

const LegacyForm* PeerCalls::SetRequest(raft::Call& call, PeerMethod method, Bytes body) const {
  const auto number = static_cast<std::uint32_t>(method);
  const LegacyForm* const legacy =
      translator_ && translator_->sends_legacy() ? translator_->FindByMethod(number) : nullptr;
  call.method = legacy ? legacy->legacy_method : number;
  call.body = legacy ? legacy->request.to_legacy(body) : std::move(body);
  return legacy;
}

void PeerCalls::Send(NodeId to, raft::Call call) {
  std::vector<PeerMessage> messages;
  messages.push_back({.from = self_, .to = to, .payload = std::move(call)});
  transport_->Send(std::move(messages));
}

void PeerCalls::OnCall(NodeId from, raft::Call call) {
  if (call.answer && call.unimplemented) {
    OnUnimplemented(from, call);
    return;
  }
  if (call.answer) {
    Finish(call.id, std::move(call.body));
    return;
  }
  const LegacyForm* const legacy =
      translator_ ? translator_->FindByLegacyMethod(call.method) : nullptr;
  const auto found = handlers_.find(legacy ? legacy->method : call.method);
  if (found == handlers_.end()) {
    Send(from,
         {.id = call.id, .answer = true, .method = call.method, .body = {}, .unimplemented = true});
    return;
  }
  Reply reply = [this, alive = std::weak_ptr<bool>(alive_), from, id = call.id,
                 method = call.method, legacy](Bytes body) {
    if (alive.expired()) return;
    raft::Call answer;
    answer.id = id;
    answer.answer = true;
    answer.method = method;
    answer.body = legacy ? legacy->response.to_legacy(body) : std::move(body);
    Send(from, std::move(answer));
  };
  if (legacy) call.body = legacy->request.from_legacy(call.body);
  found->second(from, call.id, std::move(call.body), std::move(reply));
}

void PeerCalls::OnUnimplemented(NodeId from, const raft::Call& call) {
  {
    // One-way messages get this response too, and their numbers are not those of calls.
    std::lock_guard lock(mutex_);
    const auto found = waiting_.find(call.id);
    if (found == waiting_.end() || found->second.to != from ||
        found->second.method != call.method) {
      return;
    }
  }
  Finish(
      call.id,
      Error(Reason::kUnimplemented,
            "node " + std::to_string(from.value()) +
                " runs a release that does not support the request: see `kvctl upgrade status`"));
}

void PeerCalls::OnUnreachable(NodeId node) {
  std::vector<std::uint64_t> lost;
  {
    std::lock_guard lock(mutex_);
    for (const auto& [id, waiting] : waiting_) {
      if (waiting.to == node) lost.push_back(id);
    }
  }
  for (const std::uint64_t id : lost) {
    Finish(id, Error(Reason::kUnreachable,
                     "the connection to node " + std::to_string(node.value()) + " broke"));
  }
}

void PeerCalls::Finish(std::uint64_t id, StatusOr<Bytes> answer) {
  Waiting waiting;
  {
    std::lock_guard lock(mutex_);
    const auto found = waiting_.find(id);
    if (found == waiting_.end()) return;
    waiting = std::move(found->second);
    waiting_.erase(found);
  }
  if (waiting.legacy && answer.ok()) answer = waiting.legacy->response.from_legacy(*answer);
  waiting.done(std::move(answer));
}

void PeerCalls::Stop() {
  std::map<std::uint64_t, Waiting> waiting;
  {
    std::lock_guard lock(mutex_);
    stopped_ = true;
    waiting.swap(waiting_);
  }
  for (auto& [id, one] : waiting) {
    one.done(Error(Reason::kNodeStopping, "this node is stopping: try another node"));
  }
}

}  // namespace flotilla::raft
