#include "shard/replica/async/held_answers.h"

#include <utility>

namespace flotilla {

void HeldAnswers::Hold(raft::Index index, Ticket ticket, GatewayAnswer answer) {
  const std::lock_guard lock(mutex_);
  held_.push_back({.index = index, .ticket = std::move(ticket), .answer = std::move(answer)});
  count_.store(held_.size());
}

void HeldAnswers::Release(raft::Index commit, AnswerCollector& answers) {
  std::vector<Ticket> released;  // Destroyed after the unlock; see Ticket.
  const std::lock_guard lock(mutex_);
  std::erase_if(held_, [&](Held& one) {
    if (one.index > commit) return false;
    answers.Add(released.emplace_back(std::move(one.ticket)), std::move(one.answer));
    return true;
  });
  count_.store(held_.size());
}

void HeldAnswers::DropAnswered() {
  std::vector<Held> dropped;  // goes after the lock: the end of a batch may call its sink
  const std::lock_guard lock(mutex_);
  std::erase_if(held_, [&](Held& one) {
    if (!one.ticket.batch->Answered(one.ticket.slot)) return false;
    dropped.push_back(std::move(one));
    return true;
  });
  count_.store(held_.size());
}

std::vector<Ticket> HeldAnswers::TakeAll() {
  const std::lock_guard lock(mutex_);
  std::vector<Ticket> tickets;
  for (Held& one : held_) tickets.push_back(std::move(one.ticket));
  held_.clear();
  count_.store(0);
  return tickets;
}

}  // namespace flotilla
