// EtcdHistory: what etcd clients have seen, and its check against a sequential model of etcd.
//
// Revisions name the serial order, and one watch of all keys gives the changes at each. The history
// is strictly serializable if the model reproduces every response and every change in that order,
// and no request has a revision below one that was reported before it began.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "etcd/server.pb.h"

namespace flotilla::sim {

struct EtcdHistory {
  struct Request {
    etcdserverpb::TxnRequest txn;
    // The largest revision that any client had been told before.
    std::int64_t floor = 0;
    // Absent if the outcome is unknown. Requests that were refused are not recorded.
    std::optional<etcdserverpb::TxnResponse> response = {};
  };
  struct Watch {
    std::string key;
    std::string range_end;
    // It must have exactly the events up to here, with their previous values.
    std::int64_t position = 0;
    std::vector<mvccpb::Event> events = {};

    // Takes events or progress, and returns what is wrong with their order, if anything.
    std::string Add(const etcdserverpb::WatchResponse& response);
  };

  // Empty if all is well. The first watch must cover all keys, from the start to the last response.
  std::string Check() const;

  std::vector<Request> requests;
  // Serializable reads of all keys.
  std::vector<etcdserverpb::RangeResponse> lists;
  std::deque<Watch> watches;
};

}  // namespace flotilla::sim
