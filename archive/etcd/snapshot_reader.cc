#include "archive/etcd/snapshot_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "archive/etcd/bolt_reader.h"
#include "archive/etcd/sha256.h"
#include "archive/etcd/snapshot_format.h"
#include "base/coding.h"
#include "etcd/lease.pb.h"
#include "etcd/mvcc.pb.h"

namespace flotilla::archive {
namespace {

Status CorruptEtcdRecord(std::string_view what) {
  return Error(Reason::kBackupDamaged, fmt::format("the file is corrupt: {} is invalid", what));
}

// Returns the main part.
std::optional<std::int64_t> ParseEtcdRevision(std::string_view bytes) {
  if (bytes.size() != etcd_format::kRevisionBytes || bytes[8] != etcd_format::kRevisionSeparator) {
    return std::nullopt;
  }
  const auto main = static_cast<std::int64_t>(LoadOrdered64(bytes.data()));
  return main < 0 ? std::nullopt : std::optional(main);
}

// Decodes an mvccpb.KeyValue without copying its key and value, which protobuf cannot.
std::optional<EtcdSnapshot::Pair> ParseEtcdPair(std::string_view bytes) {
  using Fields = mvccpb::KeyValue;
  constexpr std::uint64_t kVarintType = 0;
  constexpr std::uint64_t kBytesType = 2;
  EtcdSnapshot::Pair pair;
  for (Reader in(bytes); !in.empty();) {
    std::uint64_t tag = 0;
    if (!in.Varint(tag)) return std::nullopt;
    const std::uint64_t field = tag >> 3;
    if (field == Fields::kKeyFieldNumber || field == Fields::kValueFieldNumber) {
      std::string_view& text = field == Fields::kKeyFieldNumber ? pair.key : pair.value;
      if (tag % 8 != kBytesType || !in.Prefixed(text)) return std::nullopt;
      continue;
    }
    std::int64_t* const number = field == Fields::kCreateRevisionFieldNumber ? &pair.create_revision
                                 : field == Fields::kModRevisionFieldNumber  ? &pair.mod_revision
                                 : field == Fields::kVersionFieldNumber      ? &pair.version
                                 : field == Fields::kLeaseFieldNumber        ? &pair.lease
                                                                             : nullptr;
    std::uint64_t value = 0;
    if (number == nullptr || tag % 8 != kVarintType || !in.Varint(value)) return std::nullopt;
    *number = static_cast<std::int64_t>(value);
  }
  return pair;
}

// A deletion becomes a pair of version 0.
Status ReadEtcdChange(std::string_view key, std::string_view value, EtcdSnapshot& snapshot) {
  const bool deleted =
      key.size() > etcd_format::kRevisionBytes && key.ends_with(etcd_format::kTombstoneMark);
  const auto revision = ParseEtcdRevision(key.substr(0, key.size() - (deleted ? 1 : 0)));
  if (!revision) return CorruptEtcdRecord(fmt::format("the revision after {}", snapshot.revision));
  snapshot.revision = std::max(snapshot.revision, *revision);
  // `etcdutl snapshot restore --bump-revision` and Flotilla write these to mark a revision.
  if (value.empty()) return absl::OkStatus();
  const auto pair = ParseEtcdPair(value);
  const bool valid = pair && !pair->key.empty() &&
                     (deleted || (pair->mod_revision == *revision && pair->version > 0 &&
                                  pair->create_revision > 0 && pair->create_revision <= *revision));
  if (!valid) return CorruptEtcdRecord(fmt::format("a key of revision {}", *revision));
  snapshot.pairs.push_back(deleted ? EtcdSnapshot::Pair{.key = pair->key} : *pair);
  return absl::OkStatus();
}

Status ReadEtcdLease(std::string_view key, std::string_view value, EtcdSnapshot& snapshot) {
  leasepb::Lease lease;
  if (key.size() != 8 || !lease.ParseFromArray(value.data(), static_cast<int>(value.size())) ||
      lease.id() == 0 || static_cast<std::uint64_t>(lease.id()) != LoadOrdered64(key.data())) {
    return CorruptEtcdRecord("a lease");
  }
  snapshot.leases[lease.id()] = lease.ttl() > 0 ? lease.ttl() : etcd_format::kTtlSecondsMin;
  return absl::OkStatus();
}

Status ReadEtcdMeta(std::string_view key, std::string_view value, EtcdSnapshot& snapshot) {
  if (key == etcd_format::kFinishedCompaction || key == etcd_format::kScheduledCompaction) {
    const auto revision = ParseEtcdRevision(value);
    if (!revision) return CorruptEtcdRecord(key);
    snapshot.revision = std::max(snapshot.revision, *revision);
  } else if (key == etcd_format::kRevisionOrigin) {
    if (value.size() != 8) return CorruptEtcdRecord(key);
    snapshot.revision_origin = Timestamp(LoadOrdered64(value.data()));
  }
  return absl::OkStatus();
}

// Reduces the history, which is in the order of revisions, to the keys that exist at its end.
void KeepLiveEtcdPairs(EtcdSnapshot& snapshot) {
  const std::vector<EtcdSnapshot::Pair> history = std::exchange(snapshot.pairs, {});
  std::vector<std::pair<std::string_view, std::size_t>> order;
  order.reserve(history.size());
  for (const EtcdSnapshot::Pair& pair : history) order.emplace_back(pair.key, order.size());
  std::ranges::sort(order);
  for (std::size_t i = 0; i < order.size(); ++i) {
    EtcdSnapshot::Pair pair = history[order[i].second];
    if (pair.version == 0 || (i + 1 < order.size() && order[i + 1].first == pair.key)) continue;
    if (pair.lease != 0 && !snapshot.leases.contains(pair.lease)) {
      pair.lease = 0;
      ++snapshot.orphaned_keys;
    }
    snapshot.pairs.push_back(pair);
  }
}

Status CheckEtcdSnapshotHash(std::string_view file) {
  // A bbolt file consists of whole sectors, which is also how etcd detects the hash.
  constexpr std::size_t kSectorBytes = 512;
  if (file.size() % kSectorBytes == 0) {
    return Error(Reason::kBadRequest,
                 "the file does not end with a hash: if it is member/snap/db of a data directory, "
                 "add --skip-hash-check");
  }
  if (file.size() % kSectorBytes != etcd_format::kHashBytes) {
    return Error(Reason::kBackupDamaged,
                 "the file is truncated or has extra bytes: it does not end with a whole hash");
  }
  Sha256 hash;
  hash.Add(file.substr(0, file.size() - etcd_format::kHashBytes));
  if (file.ends_with(hash.Finish())) return absl::OkStatus();
  return Error(Reason::kBackupDamaged, "the file is corrupt: its SHA-256 does not match");
}

}  // namespace

StatusOr<EtcdSnapshot> ReadEtcdSnapshot(std::string_view file, HashCheck check) {
  // A foreign or truncated file is better explained by its header than by its hash.
  RETURN_IF_ERROR(CheckBoltHeader(file));
  if (check == HashCheck::kRequire) RETURN_IF_ERROR(CheckEtcdSnapshotHash(file));
  EtcdSnapshot snapshot;
  const auto visit = [&](std::string_view bucket, std::string_view key, std::string_view value) {
    if (bucket == etcd_format::kKeyBucket) return ReadEtcdChange(key, value, snapshot);
    if (bucket == etcd_format::kLeaseBucket) return ReadEtcdLease(key, value, snapshot);
    if (bucket == etcd_format::kMetaBucket) return ReadEtcdMeta(key, value, snapshot);
    if (bucket == etcd_format::kUsersBucket) snapshot.users.push_back(value);
    if (bucket == etcd_format::kRolesBucket) snapshot.roles.push_back(value);
    if (bucket == etcd_format::kAuthBucket && key == etcd_format::kAuthEnabled)
      snapshot.auth_enabled = value == "\1";
    return absl::OkStatus();
  };
  ASSIGN_OR_RETURN(const auto buckets, ReadBolt(file, visit));
  for (const std::string_view name :
       {etcd_format::kKeyBucket, etcd_format::kLeaseBucket, etcd_format::kMetaBucket}) {
    if (std::ranges::contains(buckets, name)) continue;
    return Error(Reason::kBackupDamaged,
                 fmt::format("the file is not an etcd snapshot: it has no bucket \"{}\"", name));
  }
  KeepLiveEtcdPairs(snapshot);
  return snapshot;
}

}  // namespace flotilla::archive
