// SnapshotScan: reads a range page by page at one timestamp, for as long as that takes.
//
// A read-only transaction holds back the vacuum. A transaction has a bounded lifetime and ends with
// its node, so the scan continues in a new one at the same timestamp when it must. Not thread-safe.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/clock.h"
#include "client/client.h"

namespace flotilla::kvctl {

class SnapshotScan {
 public:
  // `client` must outlive the scan. Without a timestamp, each page is read by itself, as `range`
  // says.
  SnapshotScan(client::Client& client, client::ScanOptions range, Timestamp timestamp);

  bool done() const { return done_; }
  // Returns the next page, which may be empty. The error is TIMESTAMP_TOO_OLD if the versions of
  // the snapshot have been removed.
  StatusOr<std::vector<client::Row>> NextPage();

 private:
  void BeginTransaction();

  client::Client& client_;
  client::ScanOptions range_;  // What the current transaction scans; it has no prefix.
  const Timestamp timestamp_;
  RealClock clock_;
  std::unique_ptr<client::Transaction> transaction_;
  MonoTime renew_at_;
  std::string token_;
  std::string last_key_;  // The key of the last row returned; empty before the first.
  bool done_ = false;
};

}  // namespace flotilla::kvctl
