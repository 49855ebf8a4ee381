// BatchLoader: writes records to the cluster in atomic batches, in their order. Not thread-safe.
//
// One batch is in flight while the caller fills the next. The written records are therefore always
// a prefix of the added ones, and the last record of a key wins.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <future>
#include <vector>

#include "base/clock.h"
#include "client/client.h"
#include "cmd/kvctl/transfer/record.h"

namespace flotilla::kvctl {

struct LoadCounts {
  std::uint64_t written = 0;
  std::uint64_t expired = 0;  // Records that were skipped because their expiry had passed.
};

class BatchLoader {
 public:
  // `client` must outlive the loader. `now` is the cluster's time, since the Unix epoch.
  BatchLoader(client::Client& client, std::chrono::milliseconds now,
              client::WriteOptions options = {});

  // These return the error of a failed batch. After that they write nothing and repeat the error.
  Status Add(Record record);
  // Writes all added records and waits for the result.
  Status Flush();

  // Counts only the acknowledged batches.
  const LoadCounts& counts() const { return counts_; }
  // The line of the first record of the batch that failed.
  std::uint64_t failed_line() const { return sent_line_; }

 private:
  Status Send();
  Status AwaitSent();

  client::Client& client_;
  const client::WriteOptions options_;
  RealClock clock_;
  const MonoTime started_;
  const std::chrono::milliseconds cluster_time_at_start_;
  std::vector<Record> pending_;
  std::size_t pending_bytes_ = 0;
  std::future<Status> sent_;  // Valid while a batch is in flight.
  LoadCounts sent_counts_;
  std::uint64_t sent_line_ = 0;
  LoadCounts counts_;
  Status status_;
};

}  // namespace flotilla::kvctl
