// The meaning of etcd's requests, as pure functions: ranges, validity, rights and comparisons.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "base/status.h"
#include "etcd/server.pb.h"
#include "kv/types/request.h"
#include "server/auth/caller.h"
#include "server/etcd/api/keyspace.h"
#include "server/etcd/api/settings.h"

namespace flotilla::etcd {

namespace pb = etcdserverpb;

struct Span {
  std::string start;
  // Exclusive. Empty means the end of the keyspace.
  std::string end;

  // In etcd, no `range_end` means one key, and a zero byte means all keys from `key` on.
  template <class Request>
  static Span Of(const Request& request) {
    if (request.range_end().empty()) return OfKey(request.key());
    const bool open = request.range_end() == std::string_view("\0", 1);
    return {request.key(), open ? std::string() : request.range_end()};
  }
  static Span OfKey(const std::string& key) { return {key, key + '\0'}; }

  bool empty() const { return !end.empty() && end <= start; }
  bool is_key() const {
    return end.size() == start.size() + 1 && end.back() == '\0' && end.starts_with(start);
  }
  bool Contains(std::string_view key) const { return key >= start && (end.empty() || key < end); }
};

// Like etcd, these examine both branches of a transaction, and report the first error in its order.
Status CheckKeySizes(std::string_view key, std::string_view range_end = {});
Status Validate(const pb::RangeRequest& request);
Status Validate(const pb::TxnRequest& request, const RequestLimits& limits);
Status Authorize(const pb::TxnRequest& request, const auth::Permit& permit,
                 std::string_view keyspace);
bool MayWrite(const pb::TxnRequest& request);
bool MayPut(const pb::TxnRequest& request);

// Whether its response is small, however many keys it passes over.
bool ReturnsFewKeys(const pb::RangeRequest& request);

// Moves the row's key and value.
void ToKeyValue(kv::ScanRow&& row, const Keyspace& keyspace, mvccpb::KeyValue& out);
// A key that does not exist is an empty `found`.
bool Holds(const pb::Compare& compare, const mvccpb::KeyValue& found);

}  // namespace flotilla::etcd
