#include "archive/storage/directory.h"

#include <dirent.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstdlib>
#include <memory>
#include <system_error>

#include "archive/storage/names.h"
#include "base/clock.h"

namespace flotilla::storage {
namespace {

namespace fs = std::filesystem;

constexpr std::string_view kTemporaryPrefix = ".flotilla-tmp-";
constexpr std::chrono::hours kStaleAge(1);

// Owns a file descriptor, which is negative if opening has failed.
class OpenFile {
 public:
  explicit OpenFile(int descriptor) : descriptor_(descriptor) {}
  OpenFile(const OpenFile&) = delete;
  OpenFile& operator=(const OpenFile&) = delete;
  ~OpenFile() {
    if (descriptor_ >= 0) close(descriptor_);
  }

  int get() const { return descriptor_; }

 private:
  const int descriptor_;
};

Status FileError(std::string_view action, const fs::path& path, int error) {
  const bool full = error == ENOSPC || error == EDQUOT;
  return Error(full ? Reason::kDestinationFull : Reason::kDestinationUnavailable,
               fmt::format("cannot {} {}: {}; {}", action, Printable(path.native()),
                           std::generic_category().message(error),
                           full ? "free some space or raise the quota"
                                : "check the path, its permissions and its file system"));
}

bool IsAbsent(int error) { return error == ENOENT || error == ENOTDIR; }

// The functions that return an int return zero or an errno value.
int SyncFolder(const fs::path& folder) {
  const OpenFile file(open(folder.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (file.get() < 0) return errno;
  // Some network file systems cannot sync a folder.
  return fsync(file.get()) == 0 || errno == EINVAL ? 0 : errno;
}

int CreateFolders(const fs::path& folder) {
  if (access(folder.c_str(), F_OK) == 0) return 0;
  if (errno != ENOENT) return errno;
  if (const int error = CreateFolders(folder.parent_path())) return error;
  if (mkdir(folder.c_str(), 0700) != 0 && errno != EEXIST) return errno;
  return SyncFolder(folder.parent_path());
}

int WriteAndSync(int descriptor, std::string_view data) {
  while (!data.empty()) {
    const ssize_t written = write(descriptor, data.data(), data.size());
    if (written < 0 && errno != EINTR) return errno;
    if (written > 0) data.remove_prefix(written);
  }
  return fsync(descriptor) == 0 ? 0 : errno;
}

int ReplaceFile(const fs::path& path, std::string_view data, const std::atomic<bool>& cancelled) {
  const fs::path folder = path.parent_path();
  if (const int error = CreateFolders(folder)) return error;
  std::string temporary = (folder / kTemporaryPrefix).native() + std::string(6, 'X');
  const OpenFile file(mkostemp(temporary.data(), O_CLOEXEC));  // has the mode 0600
  if (file.get() < 0) return errno;
  int error = WriteAndSync(file.get(), data);
  if (error == 0 && cancelled) error = ECANCELED;
  if (error == 0 && rename(temporary.c_str(), path.c_str()) != 0) error = errno;
  if (error == 0) return SyncFolder(folder);
  unlink(temporary.c_str());
  return error;
}

// Appends '/' to the names of folders, so that entries sort as the full names of objects do.
// Symbolic links to folders count as files.
int ReadFolder(const fs::path& path, std::vector<archive::ObjectInfo>& entries) {
  const std::unique_ptr<DIR, int (*)(DIR*)> folder(opendir(path.c_str()), closedir);
  if (folder == nullptr) return errno;
  const int descriptor = dirfd(folder.get());
  while (true) {
    errno = 0;
    const dirent* entry = readdir(folder.get());
    if (entry == nullptr) return errno;
    const std::string name = entry->d_name;
    if (name == "." || name == "..") continue;
    struct stat info{};
    if (fstatat(descriptor, name.c_str(), &info, AT_SYMLINK_NOFOLLOW) != 0) {
      if (errno == ENOENT) continue;
      return errno;
    }
    if (S_ISDIR(info.st_mode)) {
      entries.push_back({name + "/", 0});
    } else if (name.starts_with(kTemporaryPrefix)) {
      const auto age = RealClock().WallNow() - std::chrono::seconds(info.st_mtime);
      if (age > kStaleAge) unlinkat(descriptor, name.c_str(), 0);
    } else {
      if (S_ISLNK(info.st_mode)) fstatat(descriptor, name.c_str(), &info, 0);
      const std::uint64_t modified_ms =
          static_cast<std::uint64_t>(info.st_mtim.tv_sec) * 1'000 +
          static_cast<std::uint64_t>(info.st_mtim.tv_nsec) / 1'000'000;
      entries.push_back({name, static_cast<std::uint64_t>(info.st_size), modified_ms});
    }
  }
}

}  // namespace

Status Directory::Put(const std::string& name, std::string_view data,
                      const std::atomic<bool>& cancelled) const {
  const fs::path path = root_ / name;
  if (data.size() > archive::kObjectBytesMax) return ObjectTooLarge(path.native());
  int error = ENOENT;
  // Another process may prune the folder before the temporary file is in it.
  for (int attempt = 0; attempt < 3 && error == ENOENT; ++attempt) {
    error = ReplaceFile(path, data, cancelled);
  }
  if (error == 0) return {};
  PruneFolders(name);
  return error == ECANCELED ? StoreCancelled(path.native()) : FileError("write", path, error);
}

StatusOr<Bytes> Directory::Get(const std::string& name) const {
  const fs::path path = root_ / name;
  // Without O_NONBLOCK, opening a named pipe would wait for a writer.
  const OpenFile file(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
  struct stat info{};
  if (file.get() < 0 || fstat(file.get(), &info) != 0) {
    return IsAbsent(errno) ? ObjectNotFound(path.native()) : FileError("read", path, errno);
  }
  if (!S_ISREG(info.st_mode)) return ObjectNotFound(path.native());
  if (std::cmp_greater(info.st_size, archive::kObjectBytesMax)) {
    return ObjectTooLarge(path.native());
  }
  std::string data(info.st_size, '\0');
  std::size_t size = 0;
  while (size < data.size()) {
    const ssize_t count = read(file.get(), data.data() + size, data.size() - size);
    if (count < 0 && errno != EINTR) return FileError("read", path, errno);
    if (count == 0) data.resize(size);
    if (count > 0) size += count;
  }
  return Bytes(std::move(data));
}

StatusOr<std::vector<archive::ObjectInfo>> Directory::List(const std::string& folder,
                                                           std::size_t limit) const {
  std::vector<archive::ObjectInfo> objects;
  RETURN_IF_ERROR(Collect(folder, limit, objects));
  return objects;
}

Status Directory::Collect(const std::string& folder, std::size_t limit,
                          std::vector<archive::ObjectInfo>& objects) const {
  std::vector<archive::ObjectInfo> entries;
  const int error = ReadFolder(root_ / folder, entries);
  // The root of a file system has a folder that only the superuser may read.
  if (IsAbsent(error) || (error == EACCES && folder == "lost+found/")) return {};
  if (error != 0) return FileError("list", root_ / folder, error);
  std::ranges::sort(entries, {}, &archive::ObjectInfo::name);
  for (const archive::ObjectInfo& entry : entries) {
    if (objects.size() == limit) break;
    if (entry.name.ends_with('/')) {
      RETURN_IF_ERROR(Collect(folder + entry.name, limit, objects));
    } else {
      objects.push_back({folder + entry.name, entry.bytes, entry.modified_ms});
    }
  }
  return {};
}

Status Directory::Delete(const std::string& name) const {
  const fs::path path = root_ / name;
  if (unlink(path.c_str()) != 0 && !IsAbsent(errno) && errno != EISDIR) {
    return FileError("delete", path, errno);
  }
  const int error = SyncFolder(PruneFolders(name));
  return error == 0 || IsAbsent(error) ? Status() : FileError("delete", path, error);
}

fs::path Directory::PruneFolders(const std::string& name) const {
  fs::path folder = fs::path(name).parent_path();
  while (!folder.empty() && (rmdir((root_ / folder).c_str()) == 0 || errno == ENOENT)) {
    folder = folder.parent_path();
  }
  return root_ / folder;
}

}  // namespace flotilla::storage
