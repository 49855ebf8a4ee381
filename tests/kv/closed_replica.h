// ClosedReplica: opens the database of a replica that is not running, and changes it behind the
// back of its log, as a faulty disk or a bug would.
#pragma once

#include <rocksdb/write_batch.h>

#include <memory>
#include <string>
#include <string_view>

#include "base/check.h"
#include "kv/engine/engine.h"
#include "kv/format/key_codec.h"
#include "kv/format/version_codec.h"

namespace flotilla::kv {

class ClosedReplica {
 public:
  // `directory` is the group's. With `simulated`, `env` is an InlineEnv.
  ClosedReplica(rocksdb::Env* env, const std::string& directory, bool simulated)
      : resources_(MakeStoreResources(env, {.inline_background_work = simulated})) {
    options_.directory = directory;
    options_.inline_background_work = simulated;
    engine_ = std::make_unique<Engine>(options_, resources_);
    const WriterMutexLock lock(engine_->mutex());
    const Status opened = engine_->Open();
    CHECK(opened.ok()) << opened;
  }
  ClosedReplica(const ClosedReplica&) = delete;
  ClosedReplica& operator=(const ClosedReplica&) = delete;
  ~ClosedReplica() {
    const Status flushed =
        options_.inline_background_work ? engine_->RequestFlush() : database().FlushAndWait();
    CHECK(flushed.ok()) << flushed;
    engine_->RunBackgroundWork();
  }

  Database& database() { return engine_->strand_database(); }

  // The row of a flushed version of the key: the newest, or the one `age` versions before it.
  std::string VersionKey(const std::string& encoded_key, int age = 0) {
    const auto rows = database().Iterate(PointReads(), database().versions());
    CHECK(SeekVersion(*rows, encoded_key)) << "the key is not in the replica's files";
    for (; age > 0 && rows->Valid(); --age) rows->Next();
    CHECK(rows->Valid() && rows->key().starts_with(encoded_key));
    return rows->key().ToString();
  }
  void SetValue(const std::string& version_key, std::string_view value,
                std::uint64_t expires_at_ms = 0) {
    Put(database().versions(), version_key,
        VersionHeader(kPutVersion, expires_at_ms, /*transaction=*/0) + std::string(value));
  }
  void Put(rocksdb::ColumnFamilyHandle* family, std::string_view key, std::string_view row) {
    rocksdb::WriteBatch batch;
    CHECK(batch.Put(family, key, row).ok() && database().Write(batch).ok());
  }
  void Erase(const std::string& version_key) {
    rocksdb::WriteBatch batch;
    CHECK(batch.Delete(database().versions(), version_key).ok() && database().Write(batch).ok());
  }

 private:
  StoreOptions options_;
  const StoreResources resources_;
  std::unique_ptr<Engine> engine_;
};

}  // namespace flotilla::kv
