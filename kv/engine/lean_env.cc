#include "kv/engine/lean_env.h"

#include <rocksdb/file_system.h>

#include <memory>
#include <string>
#include <utility>

#include "kv/engine/engine_version.h"
#include "kv/engine/manifest_guard.h"

namespace flotilla::kv {
namespace {

class LeanFiles final : public rocksdb::FileSystemWrapper {
 public:
  using FileSystemWrapper::FileSystemWrapper;

  const char* Name() const override { return "FlotillaLeanFiles"; }

  rocksdb::IOStatus NewWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                                    std::unique_ptr<rocksdb::FSWritableFile>* file,
                                    rocksdb::IODebugContext* debug) override {
    if (kOptionsFileIsOptional && IsOptionsFile(path)) return rocksdb::IOStatus::NotSupported(path);
    return target()->NewWritableFile(path, options, file, debug);
  }
};

}  // namespace

bool IsOptionsFile(std::string_view path) { return path.find("/OPTIONS-") != path.npos; }

LeanEnv::LeanEnv(rocksdb::Env* base, std::shared_ptr<rocksdb::FileSystem> files)
    : EnvWrapper(base) {
  file_system_ = std::make_shared<LeanFiles>(GuardManifest(std::move(files)));
  system_clock_ = base->GetSystemClock();
}

LeanEnv::~LeanEnv() = default;

}  // namespace flotilla::kv
