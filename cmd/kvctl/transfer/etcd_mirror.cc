#include "cmd/kvctl/transfer/etcd_mirror.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>

#include "cmd/kvctl/output/text.h"
#include "cmd/kvctl/transfer/in_parallel.h"
#include "kv/types/limits.h"
#include "shard/api/leases.h"

namespace flotilla::kvctl {
namespace {

// Bounds the leased keys whose values are in memory together.
constexpr std::size_t kLeasedWindowKeys = 1'000;
constexpr std::size_t kLeasedWindowBytes = 16 << 20;

EtcdChange TakeAsPut(mvccpb::KeyValue& pair, bool creates) {
  return {.key = std::move(*pair.mutable_key()),
          .value = std::move(*pair.mutable_value()),
          .lease = pair.lease(),
          .queued_at = creates && pair.lease() != 0 ? pair.create_revision() : 0};
}

// Round N has the Nth creation under each parent, so its changes can share a batch.
std::vector<std::vector<EtcdChange>> SplitIntoRounds(std::vector<EtcdChange> changes) {
  struct Queue {
    std::int64_t last = -1;
    std::size_t length = 0;
  };
  std::map<std::string, Queue> queues;
  std::vector<std::vector<EtcdChange>> rounds;
  for (EtcdChange& change : changes) {
    Queue& queue = queues[std::string(ParentOfKey(change.key))];
    if (std::exchange(queue.last, change.queued_at) != change.queued_at) ++queue.length;
    if (rounds.size() < queue.length) rounds.emplace_back();
    rounds[queue.length - 1].push_back(std::move(change));
  }
  return rounds;
}

}  // namespace

Status CheckEtcdLimits(const mvccpb::KeyValue& pair) {
  const auto check = [&](Reason reason, const char* what, std::size_t bytes, std::size_t limit) {
    if (bytes <= limit) return absl::OkStatus();
    constexpr std::size_t kShownBytes = 80;
    return Error(reason, fmt::format("{} {}{} has {} bytes, and the limit is {}", what,
                                     Escape(pair.key().substr(0, kShownBytes)),
                                     pair.key().size() > kShownBytes ? "..." : "", bytes, limit));
  };
  const bool leased = pair.lease() != 0;
  RETURN_IF_ERROR(check(Reason::kKeyTooLarge, leased ? "the leased key" : "the key",
                        pair.key().size(), leased ? kLeasedKeyBytesMax : kv::kKeyBytesMax));
  return check(Reason::kValueTooLarge, "the value of", pair.value().size(), kv::kValueBytesMax);
}

EtcdBatcher EtcdMirror::NewBatcher() {
  return EtcdBatcher(
      [this](const client::WriteBatch& batch) { return destination_.Write(batch).status(); },
      leases_.space());
}

StatusOr<EtcdCounts> EtcdMirror::Synchronize(std::int64_t revision, const Progress& progress) {
  RETURN_IF_ERROR(leases_.Synchronize());
  std::vector<Leased> leased;
  ASSIGN_OR_RETURN(const EtcdCounts counts, Merge(revision, progress, leased));
  for (const Leased& key : leased) {
    if (!key.exists) ordered_through_ = std::min(ordered_through_, key.create_revision - 1);
  }
  std::erase_if(leased, [this](const Leased& key) {
    return key.equal && key.create_revision <= ordered_through_;
  });
  std::ranges::sort(leased, {}, &Leased::create_revision);
  for (std::span<const Leased> rest = leased; !rest.empty();) {
    ordered_through_ = std::max(ordered_through_, rest.front().create_revision - 1);
    RETURN_IF_ERROR(progress(counts.keys - rest.size()));
    std::size_t count = 0;
    std::size_t bytes = 0;
    while (count < std::min(rest.size(), kLeasedWindowKeys) && bytes < kLeasedWindowBytes) {
      bytes += rest[count++].bytes;
    }
    RETURN_IF_ERROR(CopyLeased(revision, rest.first(count)));
    rest = rest.subspan(count);
  }
  ordered_through_ = revision;
  return counts;
}

StatusOr<EtcdCounts> EtcdMirror::Merge(std::int64_t revision, const Progress& progress,
                                       std::vector<Leased>& leased) {
  ASSIGN_OR_RETURN(const auto attachments, leases_.ReadAttachments());
  EtcdCounts counts;
  EtcdBatcher batcher = NewBatcher();
  // All writes are behind the scanner, so it never sees them.
  client::Scanner scanner = destination_.Scan({});
  bool has_row = scanner.Next();
  const auto delete_rows_before = [&](const std::string* end) -> Status {
    for (; has_row && (end == nullptr || scanner.row().key < *end); has_row = scanner.Next()) {
      ++counts.differences;
      RETURN_IF_ERROR(progress(counts.keys - leased.size()));
      RETURN_IF_ERROR(batcher.Add({.key = scanner.row().key}));
    }
    return scanner.status();
  };
  const auto merge_pair = [&](mvccpb::KeyValue& pair) -> Status {
    RETURN_IF_ERROR(progress(counts.keys - leased.size()));
    RETURN_IF_ERROR(CheckEtcdLimits(pair));
    RETURN_IF_ERROR(delete_rows_before(&pair.key()));
    const auto attached = attachments.find(pair.key());
    const bool exists = has_row && scanner.row().key == pair.key();
    const bool equal = exists && scanner.row().value == pair.value() && !scanner.row().expires_at &&
                       pair.lease() == (attached == attachments.end() ? 0 : attached->second);
    if (exists) has_row = scanner.Next();
    const std::size_t bytes = pair.key().size() + pair.value().size();
    ++counts.keys;
    counts.bytes += bytes;
    if (!equal) ++counts.differences;
    if (pair.lease() == 0) return equal ? Status() : batcher.Add(TakeAsPut(pair, !exists));
    leased.push_back({pair.key(), pair.create_revision(), bytes, exists, equal});
    return absl::OkStatus();
  };
  RETURN_IF_ERROR(source_.Scan(revision, merge_pair));
  RETURN_IF_ERROR(delete_rows_before(nullptr));
  RETURN_IF_ERROR(batcher.Flush());
  return counts;
}

Status EtcdMirror::CopyLeased(std::int64_t revision, std::span<const Leased> keys) {
  std::vector<EtcdChange> puts(keys.size());
  EtcdLeases::Ids ids(keys.size());
  RETURN_IF_ERROR(InParallel(keys.size(), [&](std::size_t i) -> Status {
    ASSIGN_OR_RETURN(auto found, source_.Get(keys[i].key, revision));
    if (!found) {
      return Error(Reason::kTimestampTooOld, fmt::format("etcd no longer has {} at revision {}",
                                                         Escape(keys[i].key), revision));
    }
    puts[i] = TakeAsPut(*found, keys[i].create_revision > ordered_through_);
    ids[i] = puts[i].lease;
    return absl::OkStatus();
  }));
  RETURN_IF_ERROR(leases_.CopyMissing(std::move(ids)));

  EtcdBatcher batcher = NewBatcher();
  for (const Leased& key : keys) {
    if (!key.exists || key.create_revision <= ordered_through_) continue;
    RETURN_IF_ERROR(batcher.Add({.key = key.key}));
  }
  for (std::vector<EtcdChange>& round : SplitIntoRounds(std::move(puts))) {
    RETURN_IF_ERROR(batcher.AddTogether(round));
  }
  return batcher.Flush();
}

Status EtcdMirror::Apply(std::vector<mvccpb::Event> events) {
  EtcdLeases::Ids ids;
  std::map<std::int64_t, std::vector<EtcdChange>> revisions;
  for (mvccpb::Event& event : events) {
    mvccpb::KeyValue& pair = *event.mutable_kv();
    RETURN_IF_ERROR(CheckEtcdLimits(pair));
    ids.push_back(pair.lease());
    revisions[pair.mod_revision()].push_back(
        event.type() == mvccpb::Event::DELETE
            ? EtcdChange{.key = pair.key()}
            : TakeAsPut(pair, pair.create_revision() == pair.mod_revision()));
  }
  RETURN_IF_ERROR(leases_.CopyMissing(std::move(ids)));
  EtcdBatcher batcher = NewBatcher();
  for (auto& [revision, changes] : revisions) RETURN_IF_ERROR(batcher.AddTogether(changes));
  RETURN_IF_ERROR(batcher.Flush());
  ordered_through_ = revisions.rbegin()->first;
  return absl::OkStatus();
}

}  // namespace flotilla::kvctl
