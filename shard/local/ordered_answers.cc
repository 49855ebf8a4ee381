#include "shard/local/ordered_answers.h"

namespace flotilla {

void OrderedAnswers::OnAnswers(std::vector<GatewayAnswer> answers) {
  {
    const MutexLock lock(mutex_);
    if (open_ == 0) return;  // It was abandoned.
    for (GatewayAnswer& answer : answers) {
      const std::size_t place = answer.id;
      answers_[place] = std::move(answer);
      answered_[place] = true;
      --open_;
    }
    if (open_ > 0) return;
  }
  done_(std::move(answers_));
}

void OrderedAnswers::Abandon() {
  {
    const MutexLock lock(mutex_);
    if (std::exchange(open_, 0) == 0) return;
  }
  for (std::size_t i = 0; i < answers_.size(); ++i) {
    if (!answered_[i]) answers_[i].status = Error(Reason::kOutcomeUnknown, "the node is stopping");
  }
  done_(std::move(answers_));
}

}  // namespace flotilla
