#include "raft/snapshot_transfer.h"

#include <rocksdb/file_system.h>
#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "raft/log/io_status.h"
#include "raft/outgoing_snapshot.h"
#include "raft/snapshot_wire.h"

namespace flotilla::raft {
namespace {

using log::FromIo;

// Longer than any sender pauses that has not given up.
constexpr Duration kSilenceMax = std::chrono::minutes(15);
// Up to so much a snapshot may take of the disk's reserve: the directory's, say, without which a
// full node would never hear what it need not keep any more.
constexpr std::uint64_t kSmallBytes = 16 << 20;

// One transfer from beginning to end.
Task<> Carry(std::unique_ptr<OutgoingSnapshot> outgoing, UniqueFunction<void(Status)> done) {
  Status status = co_await outgoing->Send();
  outgoing = nullptr;  // closes its file: the snapshot may be dropped now
  done(std::move(status));
}

}  // namespace

struct SnapshotTransfer::Incoming {
  bool claimed = false;  // under the lock
  SnapshotOpen open;
  std::string directory;
  std::vector<std::uint64_t> offsets;
  std::uint64_t heard = 0;  // how often its sender has spoken
  std::size_t file = 0;     // of `writer`
  std::unique_ptr<rocksdb::FSWritableFile> writer;
  bool complete = false;  // set on the strand, under the lock
};

SnapshotTransfer::SnapshotTransfer(const SnapshotTransferOptions& options,
                                   rocksdb::FileSystem* files, const Clock* clock, PeerCalls* calls,
                                   std::unique_ptr<Strand> strand,
                                   std::function<std::string(GroupId)> incoming,
                                   std::shared_ptr<spdlog::logger> logger)
    : options_(options),
      files_(files),
      clock_(clock),
      calls_(calls),
      strand_(std::move(strand)),
      incoming_directory_(std::move(incoming)),
      logger_(std::move(logger)),
      sending_(strand_.get()) {
  calls_->Handle(PeerMethod::kSnapshotOpen,
                 [this](NodeId, std::uint64_t, Bytes body, PeerCalls::Reply reply) {
                   strand_->Post([this, body, reply = std::move(reply)]() mutable {
                     reply(Bytes(EncodeSnapshotAnswer(OnOpen(body.view()))));
                   });
                 });
  calls_->Handle(PeerMethod::kSnapshotPart,
                 [this](NodeId from, std::uint64_t, Bytes body, PeerCalls::Reply reply) {
                   strand_->Post([this, from, body, reply = std::move(reply)]() mutable {
                     reply(Bytes(EncodeSnapshotAnswer(OnPart(from, body.view()))));
                   });
                 });
}

SnapshotTransfer::~SnapshotTransfer() = default;

void SnapshotTransfer::Send(GroupId group, NodeId to, const SnapshotInfo& snapshot,
                            std::function<bool()> wanted, UniqueFunction<void(Status)> done) {
  strand_->Post(
      [this, group, to, snapshot, wanted = std::move(wanted), done = std::move(done)]() mutable {
        if (sending_.stopping()) {
          done(Error(Reason::kNodeStopping, "the node is stopping"));
          return;
        }
        // One that was refused as damaged is not sent once more for nothing.
        if (damaged_.contains(group)) {
          if (const std::string damage = FindDamage(snapshot.directory); !damage.empty()) {
            done(Error(Reason::kDataDamaged, damage));
            return;
          }
        }
        std::uint64_t bytes = 0;
        for (const SnapshotFile& file : snapshot.files) bytes += file.bytes;
        logger_->info("group {}: sending a snapshot at index {} to node {} ({} files, {} KiB)",
                      group.value(), snapshot.mark.index.value(), to.value(), snapshot.files.size(),
                      bytes >> 10);
        const OutgoingSnapshot::Options outgoing_options{
            .id = options_.seed + next_outgoing_++,
            .group = group,
            .to = to,
            .part_bytes = options_.part_bytes,
            .part_timeout = options_.part_timeout,
            .attempts_max = options_.attempts_max,
            .direct_io = options_.direct_io,
            .bytes_per_second_max = options_.bytes_per_second_max,
            .wanted = std::move(wanted)};
        auto outgoing = std::make_unique<OutgoingSnapshot>(outgoing_options, snapshot, files_,
                                                           clock_, calls_, &sent_);
        sending_.Spawn(Carry(std::move(outgoing),
                             [this, group, done = std::move(done)](Status status) mutable {
                               NoteSent(group, status);
                               done(std::move(status));
                             }));
      });
}

// It is tried time and again, and said once.
void SnapshotTransfer::NoteSent(GroupId group, const Status& status) {
  if (status.ok()) {
    damaged_.erase(group);
  } else if (ReasonOf(status) == Reason::kDataDamaged && damaged_.insert(group).second) {
    logger_->error("group {}: {}", group.value(), MessageOf(status));
  }
}

std::string SnapshotTransfer::FindDamage(const std::string& directory) const {
  return options_.find_damage ? options_.find_damage(directory) : "";
}

StatusOr<std::string> SnapshotTransfer::OnOpen(std::string_view body) {
  ASSIGN_OR_RETURN(SnapshotOpen open, DecodeSnapshotOpen(body));
  std::shared_ptr<Incoming> incoming;
  {
    std::lock_guard lock(mutex_);
    const auto found = received_.find(open.group);
    if (found != received_.end()) incoming = found->second;
  }
  const bool same = incoming && incoming->open.id == open.id &&
                    incoming->open.index == open.index && incoming->open.term == open.term &&
                    incoming->open.files.size() == open.files.size() &&
                    std::equal(open.files.begin(), open.files.end(), incoming->open.files.begin(),
                               [](const SnapshotFile& a, const SnapshotFile& b) {
                                 return a.name == b.name && a.bytes == b.bytes;
                               });
  if (!same) {
    {
      std::lock_guard lock(mutex_);
      if (incoming && incoming->claimed) {
        return Error(Reason::kNotReady, "another snapshot is being installed: try again later");
      }
      // From here on nobody may take it for whole.
      received_.erase(open.group);
    }
    incoming = std::make_shared<Incoming>();
    incoming->directory = incoming_directory_(open.group);
    incoming->offsets.assign(open.files.size(), 0);
    incoming->open = std::move(open);
    if (const Status prepared = Prepare(*incoming); !prepared.ok()) {
      RemoveFiles(incoming->open.group, incoming->directory);
      return prepared;
    }
    Expect(incoming);
    std::lock_guard lock(mutex_);
    received_[incoming->open.group] = incoming;
  }
  ++incoming->heard;
  return EncodeOffsets(incoming->offsets);
}

// Its sender may have been deposed, and whoever leads now may need no snapshot.
void SnapshotTransfer::Expect(const std::shared_ptr<Incoming>& incoming) {
  strand_->After(kSilenceMax, [this, weak = std::weak_ptr(incoming), heard = incoming->heard] {
    const std::shared_ptr<Incoming> silent = weak.lock();
    if (!silent) return;
    const GroupId group = silent->open.group;
    {
      std::lock_guard lock(mutex_);
      const auto found = received_.find(group);
      if (found == received_.end() || found->second != silent) return;
      if (silent->claimed || silent->heard != heard) {
        Expect(silent);
        return;
      }
      received_.erase(found);
    }
    silent->writer.reset();
    RemoveFiles(group, silent->directory);
  });
}

// An empty directory, whatever an earlier transfer left.
Status SnapshotTransfer::Prepare(const Incoming& incoming) {
  const rocksdb::IOOptions io;
  const std::string& directory = incoming.directory;
  RETURN_IF_ERROR(FromIo(files_->CreateDirIfMissing(directory, io, nullptr), directory));
  RETURN_IF_ERROR(Empty(directory));
  RETURN_IF_ERROR(CheckRoom(incoming));
  // Empty files get no part.
  for (const SnapshotFile& file : incoming.open.files) {
    const std::string path = fmt::format("{}/{}", directory, file.name);
    std::unique_ptr<rocksdb::FSWritableFile> writer;
    RETURN_IF_ERROR(
        FromIo(files_->NewWritableFile(path, rocksdb::FileOptions(), &writer, nullptr), path));
    RETURN_IF_ERROR(FromIo(writer->Close(io, nullptr), path));
  }
  return absl::OkStatus();
}

// One that does not fit would take the room of all groups here before it fails.
Status SnapshotTransfer::CheckRoom(const Incoming& incoming) {
  const std::string& directory = incoming.directory;
  std::uint64_t free_bytes = 0;
  RETURN_IF_ERROR(FromIo(
      files_->GetFreeSpace(directory, rocksdb::IOOptions(), &free_bytes, nullptr), directory));
  // What others have yet to write is as good as taken.
  std::uint64_t promised = 0;
  {
    std::lock_guard lock(mutex_);
    for (const auto& [group, other] : received_) {
      for (std::size_t i = 0; i < other->offsets.size(); ++i) {
        promised += other->open.files[i].bytes - other->offsets[i];
      }
    }
  }
  const std::uint64_t room = free_bytes - std::min(free_bytes, promised);
  std::uint64_t left = room;
  bool fits = true;
  for (const SnapshotFile& file : incoming.open.files) {
    fits = fits && file.bytes <= left;
    left -= std::min(left, file.bytes);
  }
  const std::uint64_t kept = room - left > kSmallBytes ? options_.disk_reserve_bytes : 0;
  if (fits && left >= kept) return absl::OkStatus();
  const Status status =
      Error(Reason::kDiskFull,
            fmt::format("{}: not enough space for a snapshot: {} MiB are free, of which {} MiB are "
                        "reserved and {} MiB are needed by other incoming snapshots; free disk "
                        "space, and the transfer is retried automatically",
                        directory, free_bytes >> 20, kept >> 20, promised >> 20));
  // It is announced several times.
  if (std::exchange(refused_, incoming.open.id) != incoming.open.id) {
    logger_->warn("group {}: {}", incoming.open.group.value(), MessageOf(status));
  }
  return status;
}

Status SnapshotTransfer::Empty(const std::string& directory) {
  const rocksdb::IOOptions io;
  std::vector<std::string> children;
  RETURN_IF_ERROR(FromIo(files_->GetChildren(directory, io, &children, nullptr), directory));
  for (const std::string& child : children) {
    if (child == "." || child == "..") continue;
    const std::string path = fmt::format("{}/{}", directory, child);
    RETURN_IF_ERROR(FromIo(files_->DeleteFile(path, io, nullptr), path));
  }
  return absl::OkStatus();
}

void SnapshotTransfer::RemoveFiles(GroupId group, const std::string& directory) {
  {
    std::lock_guard lock(mutex_);
    if (received_.contains(group)) return;
  }
  // What stays all the same goes with the next transfer, or the next start.
  if (!Empty(directory).ok()) return;
  files_->DeleteDir(directory, rocksdb::IOOptions(), nullptr).PermitUncheckedError();
}

StatusOr<std::string> SnapshotTransfer::OnPart(NodeId from, std::string_view body) {
  ASSIGN_OR_RETURN(const SnapshotPart part, DecodeSnapshotPart(body));
  StatusOr<std::string> written = WritePart(from, part);
  if (!written.ok() && ReasonOf(written.status()) != Reason::kBadRequest) {
    // What a failed write or sync has left of a file nobody knows: a later sync would not say so.
    // The next announcement begins with an empty directory.
    std::shared_ptr<Incoming> failed;
    {
      std::lock_guard lock(mutex_);
      const auto found = received_.find(part.group);
      if (found == received_.end() || found->second->claimed) return written;
      failed = std::move(found->second);
      received_.erase(found);
    }
    failed->writer.reset();
    RemoveFiles(part.group, failed->directory);
  }
  return written;
}

// Once it is announced there is no way back from it. What came here came with checksums.
Status SnapshotTransfer::CheckFiles(NodeId from, const Incoming& incoming) const {
  std::string damage = FindDamage(incoming.directory);
  if (damage.empty()) return absl::OkStatus();
  damage.erase(0, incoming.directory.size() + 1);
  const std::uint64_t group = incoming.open.group.value();
  return Error(
      Reason::kDataDamaged,
      fmt::format("{}: node {} has a corrupt copy of this file of group {} and cannot send a "
                  "snapshot: transfer leadership to another replica (`kvctl leader transfer "
                  "--group {}`), then remove node {} from the cluster (`kvctl member remove {}`)",
                  damage, from.value(), group, group, from.value(), from.value()));
}

StatusOr<std::string> SnapshotTransfer::WritePart(NodeId from, const SnapshotPart& part) {
  std::shared_ptr<Incoming> incoming;
  {
    std::lock_guard lock(mutex_);
    const auto found = received_.find(part.group);
    if (found != received_.end()) incoming = found->second;
  }
  if (!incoming || incoming->open.id != part.id || incoming->open.index != part.index ||
      incoming->open.term != part.term) {
    return Error(Reason::kBadRequest, "received a chunk of a snapshot that was not announced");
  }
  ++incoming->heard;
  const rocksdb::IOOptions io;
  const std::vector<SnapshotFile>& files = incoming->open.files;
  if (part.file > files.size())
    return Error(Reason::kBadRequest, "received a snapshot chunk for an unknown file");
  if (incoming->writer && incoming->file != part.file) {
    RETURN_IF_ERROR(FromIo(incoming->writer->Sync(io, nullptr), files[incoming->file].name));
    RETURN_IF_ERROR(FromIo(incoming->writer->Close(io, nullptr), files[incoming->file].name));
    incoming->writer.reset();
  }
  if (part.file == files.size()) {
    // The answer was lost, or came too late.
    if (incoming->complete) return std::string();
    for (std::size_t i = 0; i < files.size(); ++i) {
      if (incoming->offsets[i] != files[i].bytes) {
        return Error(Reason::kBadRequest, "the snapshot ended before all of its chunks arrived");
      }
    }
    std::unique_ptr<rocksdb::FSDirectory> directory;
    RETURN_IF_ERROR(
        FromIo(files_->NewDirectory(incoming->directory, io, &directory, nullptr), "directory"));
    RETURN_IF_ERROR(FromIo(directory->Fsync(io, nullptr), incoming->directory));
    RETURN_IF_ERROR(CheckFiles(from, *incoming));
    std::lock_guard lock(mutex_);
    incoming->complete = true;
    return std::string();
  }
  std::uint64_t& offset = incoming->offsets[part.file];
  if (part.offset != offset || offset + part.data.size() > files[part.file].bytes) {
    return Error(Reason::kBadRequest, "received a snapshot chunk at an unexpected offset");
  }
  const std::string path = incoming->directory + "/" + files[part.file].name;
  if (!incoming->writer) {
    RETURN_IF_ERROR(
        FromIo(files_->ReopenWritableFile(path, rocksdb::FileOptions(), &incoming->writer, nullptr),
               path));
    incoming->file = part.file;
  }
  RETURN_IF_ERROR(FromIo(
      incoming->writer->Append(rocksdb::Slice(part.data.data(), part.data.size()), io, nullptr),
      path));
  offset += part.data.size();
  if (offset == files[part.file].bytes) {
    RETURN_IF_ERROR(FromIo(incoming->writer->Sync(io, nullptr), path));
    RETURN_IF_ERROR(FromIo(incoming->writer->Close(io, nullptr), path));
    incoming->writer.reset();
  }
  return std::string();
}

std::optional<std::string> SnapshotTransfer::Received(GroupId group,
                                                      const SnapshotMark& mark) const {
  std::lock_guard lock(mutex_);
  const auto found = received_.find(group);
  if (found == received_.end() || !found->second->complete) return std::nullopt;
  const SnapshotOpen& open = found->second->open;
  if (open.index != mark.index || open.term != mark.term) return std::nullopt;
  return found->second->directory;
}

bool SnapshotTransfer::Claim(GroupId group, const SnapshotMark& mark) {
  std::lock_guard lock(mutex_);
  const auto found = received_.find(group);
  if (found == received_.end() || !found->second->complete) return false;
  const SnapshotOpen& open = found->second->open;
  if (open.index != mark.index || open.term != mark.term) return false;
  found->second->claimed = true;
  return true;
}

void SnapshotTransfer::Release(GroupId group) {
  Discard(group);
  strand_->Post([this, group] { RemoveFiles(group, incoming_directory_(group)); });
}

void SnapshotTransfer::Discard(GroupId group) {
  std::lock_guard lock(mutex_);
  received_.erase(group);
}

void SnapshotTransfer::Stop(Closure done) {
  strand_->Post([this, done = std::move(done)]() mutable { sending_.Stop(std::move(done)); });
}

}  // namespace flotilla::raft
