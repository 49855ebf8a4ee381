#include "cmd/kvctl/transfer/etcd_snapshot_file.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

mvccpb::KeyValue CopyOfSnapshotPair(const archive::EtcdSnapshot::Pair& pair) {
  mvccpb::KeyValue copy;
  copy.mutable_key()->assign(pair.key);
  copy.mutable_value()->assign(pair.value);
  copy.set_create_revision(pair.create_revision);
  copy.set_mod_revision(pair.mod_revision);
  copy.set_version(pair.version);
  copy.set_lease(pair.lease);
  return copy;
}

}  // namespace

StatusOr<std::unique_ptr<EtcdSnapshotFile>> EtcdSnapshotFile::Open(const std::string& path,
                                                                   archive::HashCheck check) {
  std::unique_ptr<EtcdSnapshotFile> file(new EtcdSnapshotFile);
  if (const Status status = file->Load(path, check); !status.ok()) {
    return Annotate(status, "cannot read " + Escape(path));
  }
  return file;
}

EtcdSnapshotFile::~EtcdSnapshotFile() {
  if (!mapped_.empty()) munmap(const_cast<char*>(mapped_.data()), mapped_.size());
  if (descriptor_ >= 0) close(descriptor_);
}

Status EtcdSnapshotFile::Load(const std::string& path, archive::HashCheck check) {
  // Without O_NONBLOCK, opening a named pipe would wait for its writer.
  descriptor_ = open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  struct stat file = {};
  if (descriptor_ < 0 || fstat(descriptor_, &file) != 0) {
    return Error(Reason::kBadRequest, std::strerror(errno));
  }
  if (!S_ISREG(file.st_mode)) {
    return Error(Reason::kBadRequest,
                 S_ISDIR(file.st_mode)
                     ? "it is a directory: name a snapshot, or member/snap/db of a data directory"
                     : "it is not a regular file: save the snapshot to a file first");
  }
  // etcd locks its database, and rewrites its pages in place.
  if (flock(descriptor_, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
    return Error(Reason::kBadRequest,
                 "a running etcd is using it: stop that etcd, or run `etcdctl snapshot save`");
  }
  if (const auto bytes = static_cast<std::size_t>(file.st_size); bytes > 0) {
    const void* const start = mmap(nullptr, bytes, PROT_READ, MAP_PRIVATE, descriptor_, 0);
    if (start == MAP_FAILED) return Error(Reason::kBadRequest, std::strerror(errno));
    mapped_ = {static_cast<const char*>(start), bytes};
  }
  ASSIGN_OR_RETURN(content_, archive::ReadEtcdSnapshot(mapped_, check));
  return absl::OkStatus();
}

Status EtcdSnapshotFile::Scan(std::int64_t /*revision*/, const Visitor& visit) {
  for (const archive::EtcdSnapshot::Pair& pair : content_.pairs) {
    mvccpb::KeyValue copy = CopyOfSnapshotPair(pair);
    RETURN_IF_ERROR(visit(copy));
  }
  return absl::OkStatus();
}

StatusOr<std::optional<mvccpb::KeyValue>> EtcdSnapshotFile::Get(const std::string& key,
                                                                std::int64_t /*revision*/) {
  const auto found = std::ranges::lower_bound(content_.pairs, std::string_view(key), {},
                                              &archive::EtcdSnapshot::Pair::key);
  if (found == content_.pairs.end() || found->key != key) return std::nullopt;
  return CopyOfSnapshotPair(*found);
}

StatusOr<std::vector<std::int64_t>> EtcdSnapshotFile::LeaseIds() {
  std::vector<std::int64_t> ids;
  for (const auto& [id, ttl] : content_.leases) ids.push_back(id);
  return ids;
}

StatusOr<std::chrono::seconds> EtcdSnapshotFile::GrantedTtl(std::int64_t lease) {
  const auto found = content_.leases.find(lease);
  return std::chrono::seconds(found == content_.leases.end() ? 0 : found->second);
}

}  // namespace flotilla::kvctl
