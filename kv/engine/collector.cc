#include "kv/engine/collector.h"

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "kv/format/index_rows.h"
#include "kv/format/key_codec.h"
#include "kv/format/large_version.h"
#include "kv/format/version_codec.h"

namespace flotilla::kv {
namespace {

// Up to when tombstones may go, as far as it is up to what lies beneath them.
std::uint64_t TombstonePoint(const CollectorState& state,
                             const rocksdb::CompactionFilter::Context& context) {
  if (context.is_full_compaction) return state.tombstone_point.load();
  return context.is_manual_compaction ? state.slice_tombstone_point.load() : 0;
}

class Collector final : public rocksdb::CompactionFilter {
 public:
  // A tombstone must not go before what it hides. The tombstone point may be of another state as
  // long as the safe point is none, so that it is looked at last.
  Collector(std::shared_ptr<CollectorState> state, const Context& context, bool of_index)
      : state_(std::move(state)),
        of_index_(of_index),
        safe_point_(state_->safe_point.load()),
        tombstone_point_(std::min(safe_point_, TombstonePoint(*state_, context))) {}

  const char* Name() const override { return "flotilla.Collector"; }

  Decision FilterV2(int, const rocksdb::Slice& key, ValueType type, const rocksdb::Slice& value,
                    std::string*, std::string*) const override {
    return Judge(key, type == ValueType::kValue ? &value : nullptr);
  }
  // No tombstone is that large: the blob need not be read.
  Decision FilterBlobByKey(int, const rocksdb::Slice& key, std::string*,
                           std::string*) const override {
    return Judge(key, nullptr);
  }

 private:
  Decision Judge(const rocksdb::Slice& key, const rocksdb::Slice* value) const {
    std::string_view encoded;
    Timestamp timestamp;
    if (of_index_ && SplitIndexLogKey(key.ToStringView(), timestamp, encoded)) {
      return timestamp.value() <= safe_point_ ? Decision::kRemove : Decision::kKeep;
    }
    const std::string_view version_key = VersionKeyOfRow(key.ToStringView());
    if (!SplitVersionKey(version_key, encoded, timestamp)) return Decision::kKeep;
    const bool older = encoded == key_;
    // The rows of a large version share one decision. A body or tail whose head is in another table
    // counts as the version itself.
    if (older && timestamp.value() == newer_ && !Planted(Plant::kHeadSupersedesBody)) {
      return dropped_ ? Decision::kRemove : Decision::kKeep;
    }
    const bool superseded = older && newer_ <= safe_point_;
    key_ = encoded;
    newer_ = timestamp.value();
    bool drop = superseded;
    if (!older && timestamp.value() <= tombstone_point_ && value != nullptr) {
      VersionView version;
      drop = DecodeVersion({value->data(), value->size()}, version) && version.tombstone;
    }
    dropped_ = drop;
    if (!drop) return Decision::kKeep;
    if (!of_index_ && version_key.size() == key.size())
      state_->collected.fetch_add(1, std::memory_order_relaxed);
    return Decision::kRemove;
  }

  const std::shared_ptr<CollectorState> state_;
  const bool of_index_;
  const std::uint64_t safe_point_;
  const std::uint64_t tombstone_point_;
  // A filter sees one compaction's keys in order, on one thread.
  mutable std::string key_;
  mutable std::uint64_t newer_ = 0;
  mutable bool dropped_ = false;
};

}  // namespace

std::unique_ptr<rocksdb::CompactionFilter> CollectorFactory::CreateCompactionFilter(
    const rocksdb::CompactionFilter::Context& context) {
  return std::make_unique<Collector>(state_, context, of_index_);
}

}  // namespace flotilla::kv
