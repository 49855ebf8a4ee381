#include "client/internal/call/call_tracker.h"

namespace flotilla::client {
namespace {

// Limits how often a call moves to a new session.
constexpr std::uint32_t kRenumberingsMax = 3;

}  // namespace

void CallTracker::Add(std::unique_ptr<Call> call) {
  Call* added = table_.Insert(std::move(call));
  deadlines_.Add(added);
  queue_->unrouted().push_back(added->id);
}

std::unique_ptr<Call> CallTracker::Remove(Call* call) {
  deadlines_.Remove(call);
  if (call->sequence != 0) {
    call->session->sequences.Done(call->sequence);
    QueueWaitingWrites(*call->session);
  }
  return table_.Remove(call);
}

void CallTracker::RetryNow(Call* call) {
  table_.Renew(call);
  queue_->unrouted().push_front(call->id);
}

void CallTracker::RetryAt(Call* call, MonoTime at) {
  table_.Renew(call);
  backoffs_.emplace(at, call->id);
}

MonoTime CallTracker::RetryDue(MonoTime now) {
  while (!backoffs_.empty() && backoffs_.begin()->first <= now) {
    if (Call* call = table_.Find(backoffs_.begin()->second)) RetryNow(call);
    backoffs_.erase(backoffs_.begin());
  }
  return backoffs_.empty() ? MonoTime::max() : backoffs_.begin()->first;
}

bool CallTracker::AssignSequence(Call* call) {
  WriteSession& session = sessions_.For(call->group);
  if (!session.sequences.Open()) {
    session.waiting.push_back(call->id);
    return false;
  }
  if (!session.since) session.since = newest_;
  call->session = &session;
  call->sequence = session.sequences.Next();
  return true;
}

bool CallTracker::Renumber(Call* call) {
  if (call->perhaps || call->session == nullptr || call->redirects > kRenumberingsMax) return false;
  WriteSession& expired = *std::exchange(call->session, nullptr);
  expired.sequences.Done(std::exchange(call->sequence, 0));
  ++call->redirects;
  const GroupId group = expired.group;
  sessions_.Replace(expired);
  QueueWaitingWrites(sessions_.For(group));
  return true;
}

void CallTracker::QueueWaitingWrites(WriteSession& session) {
  if (session.waiting.empty() || !session.sequences.Open()) return;
  // They keep their order, and go ahead of the calls that were submitted later.
  SendQueue::Ids& unrouted = queue_->unrouted();
  unrouted.insert(unrouted.begin(), session.waiting.begin(), session.waiting.end());
  session.waiting.clear();
}

}  // namespace flotilla::client
