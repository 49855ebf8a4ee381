// Directory: the blocking file operations behind the directory store.
//
// The methods have the effects and errors of those of archive::ObjectStore, and expect valid
// names. Other processes may use the same directory at the same time.
#pragma once

#include <atomic>
#include <cstddef>
#include <filesystem>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "archive/object_store.h"
#include "base/bytes.h"
#include "base/status.h"

namespace flotilla::storage {

class Directory {
 public:
  // `root` is absolute and does not end with a separator, unless it is "/".
  explicit Directory(std::filesystem::path root) : root_(std::move(root)) {}

  // Leaves the object as it was if `cancelled` is set before the data is on disk.
  Status Put(const std::string& name, std::string_view data,
             const std::atomic<bool>& cancelled) const;
  StatusOr<Bytes> Get(const std::string& name) const;
  // Also deletes the temporary files that a crashed writer left more than an hour ago.
  StatusOr<std::vector<archive::ObjectInfo>> List(const std::string& folder,
                                                  std::size_t limit) const;
  Status Delete(const std::string& name) const;

  const std::filesystem::path& root() const { return root_; }

 private:
  Status Collect(const std::string& folder, std::size_t limit,
                 std::vector<archive::ObjectInfo>& objects) const;
  // Removes the empty folders above the object, but never the root. Returns the first that remains.
  std::filesystem::path PruneFolders(const std::string& name) const;

  const std::filesystem::path root_;
};

}  // namespace flotilla::storage
