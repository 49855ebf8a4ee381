// Between flotilla.v1.Transactions and the plain structs of shard/api/transactions.h.
//
// No gRPC here. What requests name in their keyspaces is looked up first: after KEYSPACE_NOT_FOUND
// a request is as it was. Otherwise keys and values are moved out of it.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "flotilla/v1/transactions.pb.h"
#include "kv/types/request.h"
#include "server/v1/codec/keyspace_names.h"
#include "server/v1/codec/scan_token.h"
#include "shard/api/transactions.h"
#include "shard/directory/image.h"
#include "shard/locking/lock_info.h"
#include "shard/txn/one_shot.h"

namespace flotilla {

struct DecodedBegin {
  kv::KeyspaceId keyspace = kv::kDefaultKeyspace;  // of requests that name none
  TxnOptions options;
};
struct DecodedGet {
  kv::KeyspaceId keyspace = kv::kDefaultKeyspace;
  std::vector<std::string> keys;
  std::optional<TxnLock> lock;
};
struct DecodedScan {
  kv::ScanRequest request;
  std::optional<TxnLock> lock;
  ScanToken token;
};

// `fallback`: the transaction's keyspace. Errors: KEYSPACE_NOT_FOUND, INVALID_ARGUMENT reasons.
StatusOr<DecodedBegin> Decode(const v1::TxnBegin& begin, KeyspaceNames& names);
StatusOr<DecodedGet> Decode(v1::TxnGet& get, kv::KeyspaceId fallback, KeyspaceNames& names);
StatusOr<DecodedGet> Decode(v1::TxnBatchGet& get, kv::KeyspaceId fallback, KeyspaceNames& names);
// Its token is bound to the transaction, too.
StatusOr<DecodedScan> Decode(v1::TxnScan& scan, kv::KeyspaceId fallback, kv::TxnId txn,
                             KeyspaceNames& names);
StatusOr<TxnMutation> Decode(v1::TxnPut& put, kv::KeyspaceId fallback, KeyspaceNames& names);
StatusOr<TxnMutation> Decode(v1::TxnDelete& erase, kv::KeyspaceId fallback, KeyspaceNames& names);
// BAD_REQUEST, unless a savepoint may have this name.
Status CheckSavepoint(const std::string& name);

StatusOr<OneShotTxn> Decode(v1::ExecuteRequest& request, KeyspaceNames& names);
// The values are moved out.
void EncodeExecuted(OneShotResult& result, v1::ExecuteResponse& response);

// `image`: knows the names of keyspaces.
void Encode(const LockInfo& info, const DirectoryImage& image, v1::Lock& out);
void Encode(const FoundDeadlock& found, const DirectoryImage& image, v1::Deadlock& out);

// `node`: who coordinates it.
void Encode(const TransactionInfo& info, NodeId node, v1::TransactionStatus& out);

}  // namespace flotilla
