#include "shard/replica/state/replica_inbox.h"

#include <utility>

#include "shard/request/answers.h"

namespace flotilla {

template <class AddTo>
bool ReplicaInbox::Accept(AddTo add) {
  {
    const MutexLock lock(mutex_);
    if (stopped_) return false;
    add(contents_.requests);
  }
  group_.Schedule();
  return true;
}

void ReplicaInbox::Submit(std::vector<Ticket> tickets) {
  load_.Count(tickets);
  const bool accepted = Accept([&](Requests& requests) {
    if (requests.tickets.empty()) {
      requests.tickets.swap(tickets);
    } else {
      for (Ticket& ticket : tickets) requests.tickets.push_back(std::move(ticket));
    }
  });
  if (accepted) return;
  AnswerCollector answers;
  for (const Ticket& ticket : tickets) answers.Fail(ticket, StopStatus());
}

void ReplicaInbox::Add(Confirm confirm) {
  const auto add = [&](Requests& requests) { requests.confirms.push_back(std::move(confirm)); };
  if (!Accept(add)) confirm.done(StoppingError());
}

void ReplicaInbox::Add(Close close) {
  const auto add = [&](Requests& requests) { requests.closes.push_back(std::move(close)); };
  if (!Accept(add)) close.done(StoppingError());
}

void ReplicaInbox::Add(TimestampSequencer::Grant grant) {
  {
    const MutexLock lock(mutex_);
    if (contents_.grant && contents_.grant->request > grant.request) return;
    contents_.grant = std::move(grant);
  }
  group_.Schedule();
}

void ReplicaInbox::SetPolicy(const ReplicationPolicy& policy) {
  {
    const MutexLock lock(mutex_);
    if (contents_.policy == policy) return;
    contents_.policy = policy;
  }
  group_.Schedule();
}

void ReplicaInbox::AddRefusedCommit(Timestamp at) {
  const MutexLock lock(mutex_);
  contents_.refused_commits.push_back(at);
}

ReplicaInbox::Contents ReplicaInbox::Take() {
  const MutexLock lock(mutex_);
  Contents taken = std::exchange(contents_, {});
  contents_.policy = taken.policy;
  return taken;
}

ReplicationPolicy ReplicaInbox::policy() const {
  const MutexLock lock(mutex_);
  return contents_.policy;
}

ReplicaInbox::Requests ReplicaInbox::Stop() {
  const MutexLock lock(mutex_);
  stopped_ = true;
  return std::exchange(contents_.requests, {});
}

bool ReplicaInbox::stopped() const {
  const MutexLock lock(mutex_);
  return stopped_;
}

Status ReplicaInbox::StopStatus() const {
  return merged() || removed_ ? kv::WrongShard(id_, store_.range()) : StoppingError();
}

}  // namespace flotilla
