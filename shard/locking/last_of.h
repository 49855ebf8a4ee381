// LastOf: remembers the last values that it was given, up to a number of them.
//
// Not shared between threads.
#pragma once

#include <cstddef>
#include <deque>
#include <set>

namespace flotilla {

template <class T>
class LastOf {
 public:
  explicit LastOf(std::size_t max) : max_(max) {}

  // One that is known keeps its place.
  void Add(const T& value) {
    if (known_.insert(value).second) order_.push_back(value);
    if (order_.size() <= max_) return;
    known_.erase(order_.front());
    order_.pop_front();
  }
  bool Contains(const T& value) const { return known_.contains(value); }

 private:
  const std::size_t max_;
  std::set<T> known_;
  std::deque<T> order_;
};

}  // namespace flotilla
