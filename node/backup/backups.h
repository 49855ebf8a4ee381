// Backups: the interface through which a node takes backups and restores them (README.md).
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "archive/object_store.h"
#include "base/clock.h"
#include "base/status.h"
#include "base/types.h"
#include "node/auth/policy_seed.h"
#include "shard/directory/descriptors.h"

namespace flotilla {

struct BackupLocation {
  // An S3 URL, or the name of `client_store` for people.
  std::string url;
  std::optional<archive::S3Credentials> credentials = {};
  // A store that only this node can reach. Null if the location is in S3.
  std::shared_ptr<archive::ObjectStore> client_store = {};
};

// proto/flotilla/v1/backup.proto describes the fields of these three.
struct BackupRequest {
  BackupLocation location;
  std::vector<std::string> keyspaces = {};
  bool full = false;
  bool quick = false;
  std::uint64_t bytes_per_second = 0;
  Duration every = {};
  JobId resume_job = {};
};

struct RestoreRequest {
  BackupLocation location;
  std::string keyspace = {};
  std::string into = {};
  Timestamp timestamp = {};
  bool ignore_placement = false;
  bool lost = false;
  bool users = false;
  bool replace = false;
  // With `users`, in case the cluster has no policy yet.
  auth::PolicySeed policy_seed = {};
  JobId resume_job = {};
};

struct BackupProgress {
  JobId job = {};
  Timestamp timestamp = {};
  std::uint64_t rows = 0;
  std::uint64_t bytes = 0;
  std::uint64_t stored_bytes = 0;
  std::uint64_t done = 0;
  std::uint64_t total = 0;
  bool incremental = false;
  bool complete = false;
  std::string notice = {};
};

// Both run on any thread and must not block. `on_end` runs once, and last.
struct BackupObserver {
  std::function<void(const BackupProgress&)> on_progress;
  std::function<void(const Status&)> on_end;
};

struct BackupOptions {
  // Tests lower these two, so that little data makes many chunks and passes.
  std::uint64_t chunk_bytes = UINT64_MAX;
  std::uint64_t merge_memory_bytes = 64 << 20;
};

class Backups {
 public:
  virtual ~Backups() = default;

  // Interrupts the work, which then ends with CANCELLED. It may be called on any thread at any
  // time.
  using Interrupt = std::function<void()>;
  // Any thread.
  virtual Interrupt Create(BackupRequest request, BackupObserver observer) = 0;
  virtual Interrupt Restore(RestoreRequest request, BackupObserver observer) = 0;
};

}  // namespace flotilla
