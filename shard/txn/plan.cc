#include "shard/txn/plan.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>

#include "base/timestamp.h"
#include "kv/format/key_codec.h"
#include "shard/directory/keyspace_lifecycle.h"

namespace flotilla {
namespace {

// What one entry of a log takes.
constexpr std::size_t kPartBytesMax = 512 << 10;
constexpr std::size_t kPartItemsMax = 4'000;

constexpr std::uint64_t kCommitMs = 5'000;
constexpr std::uint64_t kCommitMsPerMiB = 500;
constexpr std::uint64_t kCommitMsPerThousandKeys = 250;

// A write, a key that was read, or a group's share of a range, in the order of keys.
struct Item {
  std::string start;
  std::string end = {};  // of a range
  const WriteBuffer::Write* write = nullptr;
  std::optional<Timestamp> version = {};  // that a key was locked with
  const ReadSet::Range* range = nullptr;  // that was read
  const TxnRangeDeletion* deletion = nullptr;

  std::size_t bytes() const {
    return 32 + start.size() + end.size() + (write != nullptr ? write->value.size() : 0);
  }
};

bool IsDropping(const std::string& key, const DirectoryImage& image) {
  const KeyspaceDescriptor* keyspace = image.Find(kv::KeyspaceOf(key));
  return keyspace != nullptr &&
         (keyspace->dropping || (keyspace->restoring && keyspace == image.FindDefault()));
}

// Encoded, and joined where they overlap, because a transaction has one intent at each start.
std::vector<Item> JoinDeletions(const std::vector<TxnRangeDeletion>& deletions) {
  std::vector<Item> sorted;
  for (const TxnRangeDeletion& one : deletions) {
    sorted.push_back({.start = kv::RangeStart(one.keyspace, one.start),
                      .end = kv::RangeEnd(one.keyspace, one.end),
                      .deletion = &one});
  }
  std::ranges::sort(sorted, {}, &Item::start);
  std::vector<Item> joined;
  for (Item& one : sorted) {
    if (!joined.empty() && one.start < joined.back().end) {
      joined.back().end = std::max(joined.back().end, one.end);
    } else if (one.start < one.end) {
      joined.push_back(std::move(one));
    }
  }
  return joined;
}

// All items; ranges are cut where shards end.
StatusOr<std::vector<Item>> ItemsOf(const CommitRequest& request, const DirectoryImage& image) {
  std::vector<Item> items;
  items.reserve(request.writes.size());
  for (const auto& [key, write] : request.writes) {
    items.push_back({.start = kv::EncodeKey(key.first, key.second), .write = &write});
  }
  std::sort(items.begin(), items.end(),
            [](const Item& a, const Item& b) { return a.start < b.start; });
  const std::size_t writes = items.size();
  const auto is_written = [&](const std::string& key) {
    const auto end = items.begin() + static_cast<std::ptrdiff_t>(writes);
    const auto found = std::lower_bound(
        items.begin(), end, key, [](const Item& item, const auto& k) { return item.start < k; });
    return found != end && found->start == key;
  };
  for (const auto& [key, version] : request.reads.keys()) {
    // That a written key is unchanged is checked with the write.
    if (version || !is_written(key)) items.push_back({.start = key, .version = version});
  }
  std::vector<Item> ranges = JoinDeletions(request.deletions);
  for (const auto& [start, range] : request.reads.ranges())
    ranges.push_back({.start = start, .end = range.end, .range = &range});
  for (const Item& range : ranges) {
    const auto shards = image.Overlapping(range.start, range.end);
    if (shards.empty()) return DroppedError(image, kv::KeyspaceOf(range.start));
    for (const ShardDescriptor* shard : shards) {
      Item& share = items.emplace_back(range);
      share.start = std::max(range.start, shard->start);
      share.end = std::min(range.end, shard->end);
    }
  }
  std::sort(items.begin(), items.end(), [](const Item& a, const Item& b) {
    return std::tie(a.start, a.end) < std::tie(b.start, b.end);
  });
  return items;
}

class Parting {
 public:
  explicit Parting(const CommitRequest& request) : request_(request) {}

  // One after the other, in the order of keys.
  void Add(const Item& item, GroupId group) {
    const bool full = bytes_ + item.bytes() > kPartBytesMax || items_ >= kPartItemsMax;
    // What is locked and written has one lock, which is of one part.
    const bool same_key = item.start == std::exchange(start_, item.start);
    if (parts_.empty() || group != group_ || (full && !same_key)) {
      kv::TxnPrepare& prepare = parts_.emplace_back();
      prepare.isolation = request_.isolation;
      prepare.part = static_cast<std::uint32_t>(parts_.size() - 1);
      prepare.valid_until_ms = request_.valid_until_ms;
      prepare.coordinator = request_.coordinator;
      prepare.combined = request_.combined;
      prepare.as_of = request_.reads_at;
      spans_.push_back({.first = item.start, .last = item.start});
      group_ = group;
      bytes_ = 0;
      items_ = 0;
    }
    bytes_ += item.bytes();
    ++items_;
    kv::TxnPrepare& prepare = parts_.back();
    if (item.deletion != nullptr) {
      prepare.deletions.push_back({item.start, item.end, item.deletion->step_bytes});
    } else if (!item.end.empty()) {
      prepare.ranges.push_back({.start = item.start,
                                .end = item.end,
                                .as_of = item.range->as_of,
                                .user_start = item.range->user_start,
                                .user_end = item.range->user_end});
    } else if (item.write == nullptr) {
      prepare.checks.push_back({.key = item.start,
                                .exact = item.version.has_value(),
                                .version = item.version.value_or(Timestamp())});
    } else {
      const bool stores_lease = kv::HasRevisions(kv::KeyspaceOf(item.start));
      prepare.writes.push_back({.deletes = item.write->deletes,
                                .key = item.start,
                                .value = item.write->value,
                                .ttl_ms = item.write->ttl_ms,
                                .lease = stores_lease ? item.write->lease.value() : 0});
      const bool named = request_.anchor.empty() || request_.anchor == item.start;
      if (anchor_.empty() && named) {
        anchor_ = item.start;
        anchored_ = parts_.size() - 1;
      }
    }
    kv::TxnPart& span = spans_.back();
    span.last = std::max(span.last, item.end.empty() ? item.start : item.end);
  }

  StatusOr<CommitPlan> Finish() {
    if (parts_.size() > kv::kTxnPartsMax) {
      return Error(Reason::kBatchTooLarge,
                   fmt::format("the transaction spans too many groups ({}, the limit is {}): split "
                               "it into smaller transactions",
                               parts_.size(), kv::kTxnPartsMax));
    }
    CommitPlan plan;
    if (anchor_.empty()) anchor_ = spans_.front().first;  // nothing is written
    plan.anchor = anchor_;
    plan.valid_until_ms = request_.valid_until_ms;
    plan.has_deletions = !request_.deletions.empty();
    const bool one_phase = parts_.size() == 1 && !plan.has_deletions;
    plan.parts.reserve(parts_.size());
    for (std::size_t i = 0; i < parts_.size(); ++i) {
      kv::TxnPrepare& prepare = parts_[i];
      prepare.anchor = anchor_;
      prepare.one_phase = one_phase;
      prepare.no_wait = request_.no_wait && !one_phase;
      if (!one_phase && i == anchored_) prepare.parts = spans_;
      if (i == anchored_) prepare.session = request_.session;
      plan.parts.push_back(
          {.span = spans_[i],
           .prepare = Bytes(kv::EncodeTxnCommand(
               {.key = spans_[i].first, .txn = request_.txn, .step = std::move(prepare)}))});
    }
    return plan;
  }

 private:
  const CommitRequest& request_;
  GroupId group_;
  std::string start_;  // of the last item
  std::size_t bytes_ = 0;
  std::size_t items_ = 0;
  std::string anchor_;
  std::size_t anchored_ = 0;
  std::vector<kv::TxnPrepare> parts_;
  std::vector<kv::TxnPart> spans_;
};

}  // namespace

void SetCommitDeadline(CommitRequest& request, std::size_t bytes, MonoTime begun, MonoTime now) {
  const std::size_t keys = request.writes.size() + request.reads.size();
  const std::uint64_t within_ms =
      kCommitMs + kCommitMsPerMiB * (bytes >> 20) + kCommitMsPerThousandKeys * (keys / 1'000);
  const auto age = std::chrono::duration_cast<std::chrono::milliseconds>(now - begun);
  request.valid_until_ms = MillisecondsOf(Timestamp(request.txn.value())) +
                           static_cast<std::uint64_t>(age.count()) + within_ms;
  request.expires = now + std::chrono::milliseconds(within_ms);
}

Duration CoordinatorGrace(std::uint64_t now_ms, std::uint64_t valid_until_ms) {
  // This covers the largest etcd request.
  const std::uint64_t ordinary_ms = now_ms + kCommitMs + 3 * kCommitMsPerMiB;
  return std::chrono::milliseconds(valid_until_ms - std::min(valid_until_ms, ordinary_ms)) / 4;
}

StatusOr<CommitPlan> PlanCommit(const CommitRequest& request, const DirectoryImage& image) {
  ASSIGN_OR_RETURN(const std::vector<Item> items, ItemsOf(request, image));
  Parting parting(request);
  for (const Item& item : items) {
    const ShardDescriptor* shard = image.Locate(item.start);
    const bool gone = shard == nullptr && !image.shards().empty();
    if (gone || IsDropping(item.start, image))
      return DroppedError(image, kv::KeyspaceOf(item.start));
    parting.Add(item, shard == nullptr ? kFirstDataGroup : shard->group);
  }
  return parting.Finish();
}

bool IsWhole(const kv::TxnPart& part, const DirectoryImage& image) {
  const ShardDescriptor* shard = image.Locate(part.first);
  return shard != nullptr && (shard->Contains(part.last) || shard->end == part.last) &&
         !IsDropping(part.first, image);
}

}  // namespace flotilla
