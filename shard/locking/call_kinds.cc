#include "shard/locking/call_kinds.h"

#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "kv/format/txn_command.h"

namespace flotilla {
namespace {

struct HandlingVisitor {
  using enum CallHandling;
  CallHandling operator()(const WriteCall&) const { return kWrite; }
  CallHandling operator()(const GetCall&) const { return kRead; }
  CallHandling operator()(const BatchGetCall& call) const {
    return call.lock ? kLockingGet : kRead;
  }
  CallHandling operator()(const ScanCall& call) const { return call.lock ? kLockingScan : kRead; }
  CallHandling operator()(const AggregateCall&) const { return kRead; }
  CallHandling operator()(const HistoryCall&) const { return kRead; }
  CallHandling operator()(const TxnRecordCall&) const { return kTxnRecord; }
  CallHandling operator()(const UnlockCall&) const { return kUnlock; }
};

struct BlockedTxnVisitor {
  using Result = std::optional<BlockedTxn>;
  Result operator()(const WriteCall& call) const {
    kv::TxnId txn;
    std::string_view key;
    if (!kv::PeekTxnId(call.command.view(), txn) || !kv::PeekTxnCommand(call.command.view(), key)) {
      return std::nullopt;
    }
    return BlockedTxn{.owner = {.txn = txn, .since = txn}, .key = std::string(key)};
  }
  Result operator()(const GetCall& call) const {
    if (!call.reader.txn) return std::nullopt;
    return BlockedTxn{.owner = call.reader, .key = kv::EncodeKey(call.keyspace, call.key)};
  }
  Result operator()(const BatchGetCall& call) const {
    if (!call.lock && !call.reader.txn) return std::nullopt;
    return BlockedTxn{.owner = call.lock ? call.lock->owner : call.reader,
                      .key = kv::EncodeKey(call.keyspace, call.keys.front())};
  }
  Result operator()(const ScanCall& call) const {
    if (!call.lock && !call.reader.txn) return std::nullopt;
    const kv::ScanRequest& scan = call.request;
    return BlockedTxn{.owner = call.lock ? call.lock->owner : call.reader,
                      .key = kv::IsHashed(scan.keyspace)
                                 ? kv::KeyspaceStart(scan.keyspace)
                                 : kv::RangeStart(scan.keyspace, scan.start)};
  }
  Result operator()(const AggregateCall&) const { return std::nullopt; }
  Result operator()(const HistoryCall&) const { return std::nullopt; }
  Result operator()(const TxnRecordCall&) const { return std::nullopt; }
  Result operator()(const UnlockCall&) const { return std::nullopt; }
};

struct LoadSampleKeyVisitor {
  std::string operator()(const WriteCall& call) const {
    kv::KeyspaceId keyspace;
    std::string_view key;
    if (kv::PeekTxnCommand(call.command.view(), key)) return std::string(key);
    if (kv::PeekCommand(call.command.view(), keyspace, key)) return kv::EncodeKey(keyspace, key);
    return {};
  }
  std::string operator()(const GetCall& call) const {
    return kv::EncodeKey(call.keyspace, call.key);
  }
  std::string operator()(const BatchGetCall&) const { return {}; }
  std::string operator()(const ScanCall&) const { return {}; }
  std::string operator()(const AggregateCall&) const { return {}; }
  std::string operator()(const HistoryCall&) const { return {}; }
  std::string operator()(const TxnRecordCall&) const { return {}; }
  std::string operator()(const UnlockCall&) const { return {}; }
};

}  // namespace

CallHandling HandlingOf(const GatewayRequest& request) {
  return std::visit(HandlingVisitor(), request.call);
}

std::optional<BlockedTxn> BlockedTxnOf(const GatewayRequest& request) {
  return std::visit(BlockedTxnVisitor(), request.call);
}

std::string LoadSampleKeyOf(const GatewayRequest& request) {
  return std::visit(LoadSampleKeyVisitor(), request.call);
}

}  // namespace flotilla
