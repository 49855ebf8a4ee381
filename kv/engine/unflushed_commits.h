// UnflushedCommits: which entry of the log ended at which sequence number of the database, until
// the database says up to which number it is on disk.
//
// Bounded: of many, neighbours are merged, at the price of a durable index that lags by an entry or
// more. The newest stays, or nobody would learn that all is on disk.
//
// Not synchronized.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <utility>

namespace flotilla::kv {

class UnflushedCommits {
 public:
  struct Commit {
    std::uint64_t sequence = 0;  // of the database, afterwards
    std::uint64_t index = 0;     // of the log
    std::uint64_t safe_point = 0;
    std::uint64_t last_timestamp = 0;
  };

  void Add(const Commit& commit) {
    commits_.push_back(commit);
    if (commits_.size() <= kCommitsMax) return;
    std::deque<Commit> kept;
    for (std::size_t i = (commits_.size() - 1) % 2; i < commits_.size(); i += 2) {
      kept.push_back(commits_[i]);
    }
    commits_ = std::move(kept);
  }
  // Takes those out that are on disk: calls `each` with them, in their order.
  template <class Each>
  void TakeUpTo(std::uint64_t sequence, const Each& each) {
    for (; !commits_.empty() && commits_.front().sequence <= sequence; commits_.pop_front()) {
      each(commits_.front());
    }
  }
  void Clear() { commits_.clear(); }

  static constexpr std::size_t kCommitsMax = 100'000;

 private:
  std::deque<Commit> commits_;
};

}  // namespace flotilla::kv
