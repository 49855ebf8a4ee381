#include "client/internal/wire/txn_requests.h"

#include <algorithm>
#include <utility>

#include "client/internal/wire/wire.h"

namespace flotilla::client {
namespace {

template <class Request>
void SetKeyspace(const TxnCallOptions& options, Request& request) {
  if (options.keyspace) request.set_keyspace(*options.keyspace);
}

template <class Request>
void SetLock(const TxnCallOptions& options, Request& request) {
  if (!options.lock) return;
  v1::TxnLock& lock = *request.mutable_lock();
  lock.set_strength(options.lock->share ? v1::LOCK_STRENGTH_SHARE : v1::LOCK_STRENGTH_UPDATE);
  switch (options.lock->patience) {
    case TxnLock::Patience::kWait:
      lock.set_patience(v1::LOCK_PATIENCE_WAIT);
      break;
    case TxnLock::Patience::kNoWait:
      lock.set_patience(v1::LOCK_PATIENCE_NO_WAIT);
      break;
    case TxnLock::Patience::kSkipLocked:
      lock.set_patience(v1::LOCK_PATIENCE_SKIP_LOCKED);
      break;
  }
  if (options.lock->timeout > Duration(0)) {
    SetDuration(options.lock->timeout, lock.mutable_timeout());
  }
}

std::uint32_t TxnPageRows(const ScanOptions& range) {
  const std::uint32_t page = std::clamp<std::uint32_t>(range.page_size, 1, 10'000);
  return range.limit == 0 ? page
                          : static_cast<std::uint32_t>(std::min<std::uint64_t>(page, range.limit));
}

}  // namespace

v1::Isolation ToWire(Isolation isolation) {
  switch (isolation) {
    case Isolation::kReadUncommitted:
      return v1::ISOLATION_READ_UNCOMMITTED;
    case Isolation::kReadCommitted:
      return v1::ISOLATION_READ_COMMITTED;
    case Isolation::kRepeatableRead:
      return v1::ISOLATION_REPEATABLE_READ;
    case Isolation::kSerializable:
      break;
  }
  return v1::ISOLATION_SERIALIZABLE;
}

v1::TxnRequest GetOf(std::string key, const TxnCallOptions& options) {
  v1::TxnRequest request;
  request.mutable_get()->set_key(std::move(key));
  SetKeyspace(options, *request.mutable_get());
  SetLock(options, *request.mutable_get());
  return request;
}

v1::TxnRequest BatchGetOf(std::vector<std::string> keys, const TxnCallOptions& options) {
  v1::TxnRequest request;
  v1::TxnBatchGet& get = *request.mutable_batch_get();
  for (std::string& key : keys) get.add_keys(std::move(key));
  SetKeyspace(options, get);
  SetLock(options, get);
  return request;
}

v1::TxnRequest ScanOf(const ScanOptions& range, const std::string& token,
                      const TxnCallOptions& options) {
  v1::TxnRequest request;
  v1::TxnScan& scan = *request.mutable_scan();
  scan.set_prefix(range.prefix);
  scan.set_start(range.start);
  scan.set_end(range.end);
  scan.set_reverse(range.reverse);
  scan.set_keys_only(range.keys_only);
  scan.set_limit(TxnPageRows(range));
  scan.set_continuation_token(token);
  SetKeyspace(options, scan);
  SetLock(options, scan);
  return request;
}

v1::TxnRequest PutOf(std::string key, std::string value, const TxnCallOptions& options) {
  v1::TxnRequest request;
  v1::TxnPut& put = *request.mutable_put();
  put.set_key(std::move(key));
  put.set_value(std::move(value));
  SetKeyspace(options, put);
  if (options.ttl.count() != 0) SetDuration(options.ttl, put.mutable_ttl());
  put.set_lease_id(options.lease_id);
  return request;
}

v1::TxnRequest DeleteOf(std::string key, const TxnCallOptions& options) {
  v1::TxnRequest request;
  request.mutable_delete_()->set_key(std::move(key));
  SetKeyspace(options, *request.mutable_delete_());
  return request;
}

bool DecodeGet(v1::TxnResponse& response, GetResult& result) {
  if (!response.has_get()) return false;
  result = ToGetResult(*response.mutable_get());
  return true;
}

bool DecodeBatchGet(v1::TxnResponse& response, std::vector<GetResult>& results) {
  if (!response.has_batch_get()) return false;
  results = ToGetResults(*response.mutable_batch_get()->mutable_results());
  return true;
}

bool DecodePage(v1::TxnResponse& response, ScanPage& page) {
  if (!response.has_scan()) return false;
  page.rows = ToRows(*response.mutable_scan()->mutable_rows());
  page.continuation_token = std::move(*response.mutable_scan()->mutable_continuation_token());
  return true;
}

}  // namespace flotilla::client
