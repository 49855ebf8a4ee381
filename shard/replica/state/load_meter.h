// LoadMeter: how much a group is asked for, and where: counts of reads and writes, and a sample of
// their keys, of which the middle says where to split a busy shard.
//
// Any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>
#include <string>
#include <vector>

#include "shard/api/write_load.h"
#include "shard/request/pending_batch.h"

namespace flotilla {

class LoadMeter {
 public:
  // Requests that the group serves.
  void Count(const std::vector<Ticket>& tickets);

  struct Load {
    double reads_per_s = 0;
    double writes_per_s = 0;
    // An encoded key below which about half of the requests lie; empty: too few, or one key has
    // more than half.
    std::string median;
    WriteLoad write_load = {};
  };
  // Since the last call, smoothed over some; at a fixed pace by one caller.
  // `apply_time` is the total since the replica was opened.
  Load Take(Duration since_last, Duration apply_time = {});

  // Since the replica was opened.
  struct Totals {
    std::uint64_t reads = 0;
    std::uint64_t writes = 0;
  };
  Totals totals() const { return {reads_.load(), writes_.load()}; }

  // The most frequent encoded key in a sample of the latest requests, and its share of them. The
  // share is 0 while the sample is too small.
  struct TopKey {
    std::string key;
    double share = 0;
  };
  TopKey FindTopKey();

 private:
  std::atomic<std::uint64_t> reads_{0};
  std::atomic<std::uint64_t> writes_{0};
  std::atomic<std::uint64_t> new_bytes_{0};
  Totals taken_;
  Duration apply_time_{0};
  WriteLoad write_load_;
  double reads_per_s_ = 0;
  double writes_per_s_ = 0;

  std::mutex mutex_;
  std::vector<std::string> sample_;  // a ring
  std::size_t next_ = 0;
};

}  // namespace flotilla
