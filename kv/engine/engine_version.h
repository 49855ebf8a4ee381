// The differences between the RocksDB releases that Flotilla builds with: Debian 12's 7.8, and 11
// or newer. Code that depends on the release asks this header.
//
// Replicas exchange RocksDB's files, so the stored format must not depend on the release. That is
// why kTableFormatVersion is fixed, and why Database::Iterate() ignores range tombstones with every
// release.
#pragma once

#include <rocksdb/db.h>
#include <rocksdb/version.h>

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

namespace flotilla::kv {

// The newest format that RocksDB 7.8 reads.
inline constexpr std::uint32_t kTableFormatVersion = 5;

// The bugs below are in 7.8 and not in 11. Releases in between get the workarounds, which are
// harmless where they are not needed.
inline constexpr bool kOldRocksDb = ROCKSDB_MAJOR < 11;
// Blob files are not deleted once no table refers to any of them (pull request 12235).
inline constexpr bool kKeepsOrphanedBlobs = kOldRocksDb;
// Assertions fail on two I/O errors: the sync of an empty table, and the lookup of the WAL archive.
inline constexpr bool kAssertsOnIoErrors = kOldRocksDb;

// Whether a database can open although its OPTIONS file cannot be written. RocksDB 11 cannot.
template <class Options>
concept HasOptionalOptionsFile = requires(Options options) { options.fail_if_options_file_error; };
inline constexpr bool kOptionsFileIsOptional = HasOptionalOptionsFile<rocksdb::DBOptions>;

template <class Options>
void TolerateMissingOptionsFile(Options& options) {
  if constexpr (HasOptionalOptionsFile<Options>) options.fail_if_options_file_error = false;
}

inline rocksdb::Status OpenRocksDb(rocksdb::DBOptions options, const std::string& path,
                                   const std::vector<rocksdb::ColumnFamilyDescriptor>& families,
                                   std::vector<rocksdb::ColumnFamilyHandle*>* handles,
                                   std::unique_ptr<rocksdb::DB>* db) {
  TolerateMissingOptionsFile(options);
  // A snapshot or a split copies the manifest, and each copy is a database of its own.
  options.write_dbid_to_manifest = false;
  // Only the type of the last parameter differs.
#if ROCKSDB_MAJOR >= 10
  return rocksdb::DB::Open(options, path, families, handles, db);
#else
  rocksdb::DB* opened = nullptr;
  const rocksdb::Status status = rocksdb::DB::Open(options, path, families, handles, &opened);
  db->reset(opened);
  return status;
#endif
}

// Undoes one call of DB::DisableFileDeletions().
inline rocksdb::Status EnableFileDeletions(rocksdb::DB& db) {
#if ROCKSDB_MAJOR >= 9
  return db.EnableFileDeletions();
#else
  return db.EnableFileDeletions(/*force=*/false);
#endif
}

}  // namespace flotilla::kv
