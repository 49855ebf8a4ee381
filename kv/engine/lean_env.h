// LeanEnv: RocksDB's environment in production. It suppresses OPTIONS files where the release
// allows that (kOptionsFileIsOptional): 7.8 does, 11 does not. Flotilla never reads them, and
// writing and checking one takes RocksDB longer than the rest of opening a database.
#pragma once

#include <rocksdb/env.h>

#include <memory>
#include <string_view>

namespace flotilla::kv {

bool IsOptionsFile(std::string_view path);

class LeanEnv final : public rocksdb::EnvWrapper {
 public:
  // `base` outlives it. `files` is its file system, or a wrapper of that.
  LeanEnv(rocksdb::Env* base, std::shared_ptr<rocksdb::FileSystem> files);
  ~LeanEnv() override;

  const char* Name() const override { return "FlotillaLeanEnv"; }
};

}  // namespace flotilla::kv
