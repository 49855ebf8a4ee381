// Workload: chooses the operations of a load, and their keys.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/random.h"
#include "tests/bench/system.h"

namespace flotilla::bench {

// YCSB's request distribution (Cooper et al., 2010): one of ten billion items by Zipf's law with
// exponent 0.99, drawn by the method of Gray et al. (1994). The first item gets 3.8 % of the draws.
class Zipf {
 public:
  explicit Zipf(std::uint32_t keys) : keys_(keys) {}

  // The rank of an item, from 0.
  static std::uint64_t DrawRank(Random& random);
  // A key. The popular ones are scattered over the key range.
  std::uint32_t Draw(Random& random) const;

 private:
  const std::uint32_t keys_;
};

struct Operation {
  OpKind kind = OpKind::kGet;
  std::uint32_t key = 0;
  // As in System::Start().
  std::uint64_t argument = 0;
  // A put of the same key follows, and the two count as one operation.
  bool then_put = false;
};

// Any thread.
class Workload {
 public:
  // The names that the constructor takes.
  static std::vector<std::string> Names();

  // Keys 0 to `keys` - 1 exist. `in_flight_max` bounds the operations that have not completed.
  Workload(std::string_view name, std::uint32_t keys, std::uint32_t in_flight_max);

  // Whether each worker must have keys of its own. Then Next() gives only the kind.
  bool needs_own_keys() const;
  Operation Next(Random& random);

 private:
  struct Mix;
  static const Mix kMixes[];

  std::uint32_t ExistingKey(Random& random) const;

  const Mix* mix_ = nullptr;
  const std::uint32_t keys_;
  const std::uint32_t in_flight_max_;
  std::atomic<std::uint32_t> inserted_ = 0;
};

}  // namespace flotilla::bench
