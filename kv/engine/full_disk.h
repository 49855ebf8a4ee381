// FullDiskEnv: RocksDB's environment, with a full disk as something that passes.
//
// RocksDB watches a disk without space in a thread of its own. The simulator has only one: there
// the same error reaches RocksDB as one that may be retried, and DB::Resume() goes on when the
// owner says so. Like LeanEnv, it suppresses OPTIONS files where RocksDB allows that.
//
// That goes for all but a compaction whose result finds no room in the manifest: after that RocksDB
// has to flush, and waits for the thread that does. So tables leave room for a manifest, and
// compactions are put off while there is none (inline_env.h).
#pragma once

#include <rocksdb/env.h>
#include <rocksdb/status.h>

#include <cstdint>
#include <string>

namespace flotilla::kv {

class FullDiskEnv final : public rocksdb::EnvWrapper {
 public:
  // `base` outlives it.
  explicit FullDiskEnv(rocksdb::Env* base);
  ~FullDiskEnv() override;

  rocksdb::Status FileExists(const std::string& path) override;
  const char* Name() const override { return "FlotillaFullDiskEnv"; }
};

// Of a disk, that tables leave to manifests.
inline constexpr std::uint64_t kManifestRoomBytes = 16 << 10;

// Of the disk where `path` is; more than there can be, if it does not tell.
std::uint64_t FreeBytes(rocksdb::FileSystem& files, const std::string& path);

// The disk was full, as RocksDB or a FullDiskEnv says it.
bool SaysDiskFull(const rocksdb::Status& status);

}  // namespace flotilla::kv
