#include "archive/etcd/snapshot_writer.h"

#include <algorithm>

#include "archive/etcd/snapshot_format.h"
#include "base/coding.h"
#include "etcd/lease.pb.h"

namespace flotilla::archive {
namespace {

constexpr std::size_t kSnapshotPieceBytes = 512 << 10;
// The ids of LeaseForTtl() start here.
constexpr std::uint64_t kTtlLeaseIdMin = std::uint64_t{0x7474} << 48;

std::string EtcdNumber(std::uint64_t number) {
  std::string bytes;
  AppendOrdered64(bytes, number);
  return bytes;
}

std::string EtcdRevision(std::uint64_t main, std::uint64_t sub) {
  return EtcdNumber(main) + etcd_format::kRevisionSeparator + EtcdNumber(sub);
}

}  // namespace

StatusOr<std::unique_ptr<EtcdSnapshotWriter>> EtcdSnapshotWriter::Open(const Options& options) {
  ASSIGN_OR_RETURN(auto keys, RevisionSorter::Open(options.directory, options.sort_bytes));
  return std::unique_ptr<EtcdSnapshotWriter>(new EtcdSnapshotWriter(options, std::move(keys)));
}

std::int64_t EtcdSnapshotWriter::LeaseForTtl(std::int64_t ttl_seconds) {
  // etcd's longest TTL.
  constexpr std::int64_t kTtlSecondsMax = 9'000'000'000;
  ttl_seconds = std::clamp(ttl_seconds, etcd_format::kTtlSecondsMin, kTtlSecondsMax);
  std::uint64_t& id = leases_by_ttl_[ttl_seconds];
  if (id == 0) {
    id = kTtlLeaseIdMin + static_cast<std::uint64_t>(ttl_seconds);
    while (!leases_.emplace(id, ttl_seconds).second) ++id;
  }
  return static_cast<std::int64_t>(id);
}

Status EtcdSnapshotWriter::Add(const mvccpb::KeyValue& pair) {
  if (pair.lease() != 0) {
    leases_.try_emplace(static_cast<std::uint64_t>(pair.lease()), etcd_format::kTtlSecondsMin);
  }
  return keys_->Add(static_cast<std::uint64_t>(pair.mod_revision()), pair.SerializeAsString());
}

StatusOr<bool> EtcdSnapshotWriter::Measure() {
  RETURN_IF_ERROR(Fill());
  pass_.file.output().clear();
  if (pass_.stage != Pass::Stage::kDone) return false;
  remaining_bytes_ = pass_.file.file_bytes();
  std::string header = pass_.file.Header();
  pass_ = Pass();
  pass_.file.output() = std::move(header);
  return true;
}

StatusOr<std::string> EtcdSnapshotWriter::Read() {
  RETURN_IF_ERROR(Fill());
  std::string& output = pass_.file.output();
  if (output.empty()) return std::exchange(hash_read_, true) ? "" : hash_.Finish();
  std::string piece = output.substr(0, kSnapshotPieceBytes);
  output.erase(0, piece.size());
  hash_.Add(piece);
  remaining_bytes_ -= piece.size();
  return piece;
}

Status EtcdSnapshotWriter::Fill() {
  if (pass_.stage == Pass::Stage::kStart) RETURN_IF_ERROR(Start());
  while (pass_.stage != Pass::Stage::kDone && pass_.file.output().size() < kSnapshotPieceBytes) {
    if (pass_.stage == Pass::Stage::kKeys) {
      RETURN_IF_ERROR(WriteNextKey());
    } else if (pass_.lease != leases_.end()) {
      WriteNextLease();
    } else {
      WriteRest();
    }
  }
  return absl::OkStatus();
}

Status EtcdSnapshotWriter::Start() {
  BoltWriter& file = pass_.file;
  const EtcdAccounts& accounts = options_.accounts;
  file.EndBucket("alarm");
  file.Put(etcd_format::kAuthEnabled, std::string(1, accounts.enabled ? 1 : 0));
  // To etcd, revision 0 means that a request has no user.
  file.Put(etcd_format::kAuthRevision, EtcdNumber(1));
  file.EndBucket(etcd_format::kAuthBucket);
  for (const authpb::Role& role : accounts.roles) file.Put(role.name(), role.SerializeAsString());
  file.EndBucket(etcd_format::kRolesBucket);
  for (const authpb::User& user : accounts.users) file.Put(user.name(), user.SerializeAsString());
  file.EndBucket(etcd_format::kUsersBucket);
  file.EndBucket("cluster");
  pass_.stage = Pass::Stage::kKeys;
  return keys_->Rewind();
}

Status EtcdSnapshotWriter::WriteNextKey() {
  const std::uint64_t previous = pass_.record.revision;
  ASSIGN_OR_RETURN(const bool found, keys_->Next(pass_.record));
  if (found) {
    pass_.sub_revision = pass_.record.revision == previous ? pass_.sub_revision + 1 : 0;
    pass_.file.Put(EtcdRevision(pass_.record.revision, pass_.sub_revision), pass_.record.data);
  } else {
    // `etcdutl` takes a snapshot's revision from its last record, to report it and to bump it. This
    // one deletes the empty key, which no client can name.
    if (const auto last = static_cast<std::uint64_t>(options_.revision); previous < last) {
      pass_.file.Put(EtcdRevision(last, 0) + etcd_format::kTombstoneMark, "");
    }
    pass_.file.EndBucket(etcd_format::kKeyBucket);
    pass_.stage = Pass::Stage::kLeases;
    pass_.lease = leases_.begin();
  }
  return absl::OkStatus();
}

void EtcdSnapshotWriter::WriteNextLease() {
  const auto [id, ttl_seconds] = *pass_.lease++;
  leasepb::Lease lease;
  lease.set_id(static_cast<std::int64_t>(id));
  lease.set_ttl(ttl_seconds);
  pass_.file.Put(EtcdNumber(id), lease.SerializeAsString());
}

void EtcdSnapshotWriter::WriteRest() {
  BoltWriter& file = pass_.file;
  file.EndBucket(etcd_format::kLeaseBucket);
  file.EndBucket("members");
  file.EndBucket("members_removed");
  // The file has no history, so earlier revisions must count as compacted.
  const std::string revision = EtcdRevision(static_cast<std::uint64_t>(options_.revision), 0);
  // A restore overwrites the index. There is no storage version, which etcd 3.5 would refuse.
  file.Put(etcd_format::kConsistentIndex, EtcdNumber(1));
  file.Put(etcd_format::kFinishedCompaction, revision);
  file.Put(etcd_format::kRevisionOrigin, EtcdNumber(options_.revision_origin.value()));
  file.Put(etcd_format::kScheduledCompaction, revision);
  file.EndBucket(etcd_format::kMetaBucket);
  file.Finish();
  pass_.stage = Pass::Stage::kDone;
}

}  // namespace flotilla::archive
