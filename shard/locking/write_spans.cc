#include "shard/locking/write_spans.h"

#include <algorithm>
#include <string>
#include <variant>

#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "kv/format/slots.h"
#include "kv/format/txn_command.h"

namespace flotilla {
namespace {

WriteSpans OfStep(std::string_view bytes) {
  WriteSpans spans;
  kv::TxnCommand command;
  if (!kv::DecodeTxnCommand(bytes, command).ok()) return spans;
  const auto* prepare = std::get_if<kv::TxnPrepare>(&command.step);
  if (prepare == nullptr) return spans;
  spans.txn = command.txn;
  spans.no_wait = prepare->no_wait;
  for (const kv::TxnWrite& write : prepare->writes) {
    spans.spans.push_back({.start = std::string(write.key)});
  }
  for (const kv::TxnCheck& check : prepare->checks) {
    spans.spans.push_back({.start = std::string(check.key), .strength = LockStrength::kShare});
    if (check.exact && !prepare->one_phase && spans.locked_key.empty() &&
        std::ranges::binary_search(prepare->writes, check.key, {}, &kv::TxnWrite::key)) {
      spans.locked_key = check.key;
    }
  }
  for (const kv::TxnRange& range : prepare->ranges) {
    spans.spans.push_back({.start = std::string(range.start),
                           .end = std::string(range.end),
                           .strength = LockStrength::kShare});
  }
  for (const kv::TxnDeletion& deletion : prepare->deletions) {
    spans.spans.push_back({.start = std::string(deletion.start), .end = std::string(deletion.end)});
  }
  return spans;
}

}  // namespace

WriteSpans SpansOf(std::string_view bytes) {
  if (kv::IsTxnCommand(bytes)) return OfStep(bytes);
  WriteSpans spans;
  kv::CommandView command;
  if (!kv::DecodeCommand(bytes, command).ok()) return spans;
  const kv::KeyspaceId keyspace = command.keyspace;
  kv::AnySpan(command, [&](const kv::KeySpan& keys, bool written) {
    LockSpan& span = spans.spans.emplace_back();
    span.strength = written ? LockStrength::kUpdate : LockStrength::kShare;
    if (!keys.is_range) {
      span.start = kv::EncodeKey(keyspace, keys.key);
    } else if (kv::IsHashed(keyspace)) {
      // Of a hashed keyspace every slot has a part of the range.
      span.start = kv::KeyspaceStart(keyspace);
      span.end = kv::KeyspaceEnd(keyspace);
    } else {
      span.start = kv::RangeStart(keyspace, keys.key);
      span.end = kv::RangeEnd(keyspace, keys.end);
    }
    return false;
  });
  return spans;
}

}  // namespace flotilla
