#include "kv/apply/point_reader.h"

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <latch>
#include <utility>
#include <variant>

#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "kv/format/txn_command.h"

namespace flotilla::kv {
namespace {

// Waking a thread costs about as much as a read from the page cache.
constexpr std::size_t kKeysPerThreadMin = 2;
constexpr std::size_t kThreadsMax = 16;

// Keys that several threads read. A thread that starts late finds none left, and then does not
// touch the database, which may be closed by then.
class SharedReads {
 public:
  SharedReads(const Database& database, RowCache& cache, std::vector<std::string> keys)
      : database_(database), cache_(cache), keys_(std::move(keys)), unread_(std::ssize(keys_)) {}

  void Work() {
    std::ptrdiff_t read = 0;
    std::unique_ptr<VersionIterator> rows;
    for (std::size_t i = next_++; i < keys_.size(); i = next_++, ++read) {
      if (!rows) rows = database_.IterateVersions(PointReads());
      // The evaluation meets any error again.
      if (!SeekVersion(*rows, keys_[i]) || rows->stored().empty()) continue;
      // No write can come between, because the apply strand waits.
      std::string_view key;
      if (Timestamp at; SplitVersionKey(rows->key().ToStringView(), key, at)) {
        cache_.Keep(key, cache_.Begin(key), at, rows->stored());
      }
    }
    rows.reset();
    if (read > 0) unread_.count_down(read);
  }
  void Wait() const { unread_.wait(); }

 private:
  const Database& database_;
  RowCache& cache_;
  const std::vector<std::string> keys_;
  std::atomic<std::size_t> next_ = 0;
  std::latch unread_;
};

void AddKeys(const CommandView& command, std::vector<std::string>& keys) {
  for (const WriteOp& op : command.ops) {
    if (op.kind == WriteKind::kDelete || op.condition != ConditionKind::kNone ||
        op.needs_previous() || (op.kind == WriteKind::kPut && HasRevisions(command.keyspace))) {
      keys.push_back(EncodeKey(command.keyspace, op.key));
    }
  }
  AnySpan(command, [&](const KeySpan& span, bool written) {
    if (!written && !span.is_range) keys.push_back(EncodeKey(command.keyspace, span.key));
    return false;
  });
}

void AddKeys(const TxnCommand& command, const ChangeTable& changes,
             std::vector<std::string>& keys) {
  const auto* const prepare = std::get_if<TxnPrepare>(&command.step);
  if (prepare == nullptr) return;
  const Timestamp as_of = prepare->as_of ? prepare->as_of : Timestamp(command.txn.value());
  for (const TxnCheck& check : prepare->checks) {
    if (check.exact || !changes.IsUnchangedAfter(check.key, as_of)) keys.emplace_back(check.key);
  }
  if (prepare->isolation < Isolation::kRepeatableRead) return;
  for (const TxnWrite& write : prepare->writes) {
    if (!changes.IsUnchangedAfter(write.key, as_of)) keys.emplace_back(write.key);
  }
}

}  // namespace

VersionIterator* PointReader::SeekNewest(std::string_view encoded_key, bool for_value) {
  if (memory_only_) {
    if (!rows_) {
      rocksdb::ReadOptions options = PointReads();
      options.read_tier = rocksdb::kBlockCacheTier;
      rows_ = database_.IterateVersions(options);
    }
    const bool found = SeekVersion(*rows_, encoded_key);
    if (found && !(for_value && rows_->stored().empty())) return rows_.get();
    if (!found && !rows_->status().IsIncomplete()) return nullptr;
    memory_only_ = false;
    rows_.reset();
    Prefetch(KeysToRead());
  }
  if (!rows_) rows_ = database_.IterateVersions(PointReads());
  return SeekVersion(*rows_, encoded_key) ? rows_.get() : nullptr;
}

std::vector<std::string> PointReader::KeysToRead() const {
  std::vector<std::string> keys;
  CommandView command;
  TxnCommand txn_command;
  for (const raft::AppliedEntry& applied : entries_) {
    if (applied.entry.kind != raft::EntryKind::kCommand) continue;
    StatusOr<CommandBatchReader> batch = CommandBatchReader::Open(applied.entry.payload.view());
    std::string_view encoded;
    Timestamp timestamp;
    while (batch.ok() && batch->Next(encoded, timestamp)) {
      if (!IsTxnCommand(encoded)) {
        if (DecodeCommand(encoded, command).ok()) AddKeys(command, keys);
      } else if (DecodeTxnCommand(encoded, txn_command).ok()) {
        AddKeys(txn_command, caches_.changes, keys);
      }
    }
  }
  std::ranges::sort(keys);
  keys.erase(std::ranges::unique(keys).begin(), keys.end());
  std::erase_if(keys, [this](const std::string& key) {
    return caches_.rows.Find(key, [](Timestamp, std::string_view) {});
  });
  return keys;
}

void PointReader::Prefetch(std::vector<std::string> keys) const {
  const std::size_t threads = std::min(keys.size() / kKeysPerThreadMin, kThreadsMax);
  if (threads < 2) return;
  const auto reads = std::make_shared<SharedReads>(database_, caches_.rows, std::move(keys));
  for (std::size_t i = 1; i < threads; ++i) post_([reads] { reads->Work(); });
  reads->Work();
  reads->Wait();
}

}  // namespace flotilla::kv
