// Encrypts every object of another store with AES-256-GCM. docs/backup-format.md has the format.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "archive/object_store.h"
#include "base/executor.h"

namespace flotilla::storage {

struct BackupKey {
  // Never logged or sent.
  std::string secret;
  // Derived from it; 16 hexadecimal digits.
  std::string id;
};

// The file has 32 bytes, as they are, in hexadecimal or in base64.
StatusOr<BackupKey> ReadBackupKey(const std::string& path);

// Get() fails with BACKUP_DAMAGED for an object that was changed or renamed, and with BAD_REQUEST
// if the location has another key or none.
std::shared_ptr<archive::ObjectStore> Encrypted(std::shared_ptr<archive::ObjectStore> store,
                                                BackupKey key);

// Adds the id of the key that the nodes are to use to a canonical S3 URL.
std::string WithKeyId(const std::string& url, const BackupKey& key);
// OpenS3Store() for a process that has `key`, and a URL that may be from WithKeyId().
StatusOr<std::shared_ptr<archive::ObjectStore>> OpenKeyedS3Store(
    archive::S3Location location, const std::optional<BackupKey>& key, Executor* executor);

}  // namespace flotilla::storage
