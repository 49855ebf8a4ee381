#include "cmd/kvctl/backup/location.h"

#include <filesystem>
#include <system_error>

#include "archive/storage/encrypted_store.h"
#include "archive/storage/stores.h"

namespace flotilla::kvctl {

StatusOr<std::unique_ptr<Location>> Location::Open(const std::string& text,
                                                   const std::optional<std::string>& key_file,
                                                   bool for_nodes) {
  std::optional<storage::BackupKey> key;
  if (key_file) {
    ASSIGN_OR_RETURN(key, storage::ReadBackupKey(*key_file));
  }
  std::unique_ptr<Location> location(new Location());
  if (storage::IsS3Url(text)) {
    ASSIGN_OR_RETURN(location->name_, storage::CanonicalS3Url(text));
    if (key) location->name_ = storage::WithKeyId(location->name_, *key);
    if (for_nodes) return location;
    ASSIGN_OR_RETURN(location->store_,
                     storage::OpenKeyedS3Store({.url = location->name_, .credentials = {}}, key,
                                               &location->executor_));
    return location;
  }
  ASSIGN_OR_RETURN(location->store_, storage::OpenDirectoryStore(text, &location->executor_));
  if (key) location->store_ = storage::Encrypted(location->store_, *key);
  std::error_code error;
  const std::string path = std::filesystem::absolute(text, error).lexically_normal().string();
  // The name goes into a job's description, which must be printable UTF-8.
  for (const char byte : error ? text : path)
    location->name_ += byte >= ' ' && byte <= '~' ? byte : '?';
  return location;
}

Location::~Location() {
  if (store_) store_->Cancel();
  executor_.Stop();
}

}  // namespace flotilla::kvctl
