#include "kv/engine/engine_errors.h"

#include <fmt/format.h>

#include <string>

#include "kv/engine/full_disk.h"
#include "kv/types/memory_only_reads.h"

namespace flotilla::kv {
namespace {

// RocksDB keeps no errno, only its text. It sometimes wraps that in a corruption status.
bool Mentions(const rocksdb::Status& status, std::string_view text) {
  return status.ToString().contains(text);
}

bool LacksDescriptors(const rocksdb::Status& status) {
  return Mentions(status, "Too many open files");  // EMFILE and ENFILE
}
bool LacksMemory(const rocksdb::Status& status) {
  return Mentions(status, "Cannot allocate memory");
}
bool LacksQuota(const rocksdb::Status& status) { return Mentions(status, "Disk quota exceeded"); }

}  // namespace

bool IsShortage(const rocksdb::Status& status) {
  return !status.ok() && (SaysDiskFull(status) || LacksDescriptors(status) || LacksMemory(status) ||
                          LacksQuota(status));
}

Status FromRocks(const rocksdb::Status& status, std::string_view where,
                 std::string_view damage_advice) {
  if (status.ok()) return absl::OkStatus();
  if (status.IsIncomplete() && MemoryOnlyReads::Active()) return NotInMemory();
  const std::string what = fmt::format("{}: {}", where, status.ToString());
  if (LacksDescriptors(status)) {
    return Error(
        Reason::kOverloaded,
        what + ": raise the open-file limit (`ulimit -n`, or LimitNOFILE= in the systemd unit)");
  }
  if (LacksMemory(status)) return Error(Reason::kOverloaded, what + ": free memory on this host");
  if (SaysDiskFull(status) || LacksQuota(status) || status.IsCompactionTooLarge()) {
    return Error(Reason::kDiskFull, what);
  }
  // A file that another one names is part of the data.
  if (status.IsCorruption() || status.IsPathNotFound()) {
    return Error(Reason::kDataDamaged, what + std::string(damage_advice));
  }
  const bool cancelled = status.IsShutdownInProgress() || status.IsColumnFamilyDropped() ||
                         status.IsManualCompactionPaused();
  if (cancelled || status.IsBusy() || status.IsTryAgain()) {
    return Error(Reason::kNotReady, what + ": try again");
  }
  return Error(Reason::kInternal, what);
}

}  // namespace flotilla::kv
