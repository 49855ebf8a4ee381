// Maintenance.Snapshot: streams the keyspace at one timestamp as a file that etcd restores.
//
// The keys are first copied to a temporary file, so a slow client holds back no compaction.
#include <fmt/format.h>

#include <chrono>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "archive/etcd/snapshot_writer.h"
#include "server/etcd/api/account_transfer.h"
#include "server/etcd/api/methods.h"
#include "server/etcd/api/snapshot.h"

namespace flotilla::etcd {
namespace {

// Each takes memory for sorting, and disk space for a copy of the keyspace.
constexpr int kSavedSnapshotsMax = 2;

class SnapshotSaver {
 public:
  explicit SnapshotSaver(Context* context) : context_(context) {}

  Task<Status> Run() {
    std::optional<MemoryQueue::Claim> turn;
    if (context_->tenant != nullptr) {
      turn.emplace(context_->shared->snapshot_turns, context_->call);
      CO_RETURN_IF_ERROR(co_await context_->AwaitTurn(&*turn, 1, MonoTime::max()));
    }
    CO_RETURN_IF_ERROR(co_await context_->RefreshKeyspace());
    CO_ASSIGN_OR_RETURN(at_, co_await context_->backend().Present());
    CO_RETURN_IF_ERROR(co_await Open());
    // Leases have no history, so they are listed as soon after the timestamp as possible.
    CO_RETURN_IF_ERROR(co_await CopyLeases());
    CO_RETURN_IF_ERROR(co_await CopyKeys());
    CO_RETURN_IF_ERROR(co_await Measure());
    Status sent = co_await Send();
    co_return sent;
  }

  // Deleting a large file blocks too.
  void Close() {
    context_->shared->file_strand->Post([file = std::move(file_)] {});
  }

  Task<Status> CheckAllowed() {
    CO_RETURN_IF_ERROR(context_->call->aborted());
    CO_RETURN_IF_ERROR(co_await context_->AwaitPermit());
    if (context_->tenant != nullptr || context_->permit.rights().backup())
      co_return absl::OkStatus();
    co_return context_->permit.Deny("save a snapshot, which needs the backup permission");
  }

 private:
  // Only the file strand uses it, except while no step is running there.
  struct File {
    std::unique_ptr<archive::EtcdSnapshotWriter> writer;
    bool measured = false;
    std::string piece;
  };
  using Step = UniqueFunction<Status(File&)>;

  static Status FileError(const Status& error) {
    const bool full = ReasonOf(error) == Reason::kDiskFull;
    return ErrorOf(full ? absl::StatusCode::kResourceExhausted : absl::StatusCode::kInternal,
                   fmt::format("flotilla: cannot save a snapshot: {}", MessageOf(error)));
  }

  Task<Status> RunStep(Step step) {
    CO_RETURN_IF_ERROR(co_await CheckAllowed());
    const auto start = [&](Completion<Status> done) {
      context_->shared->file_strand->Post(
          [file = file_, work = std::move(step), done = std::move(done)]() mutable {
            done(work(*file));
          });
    };
    const Status status = co_await AwaitCallback<Status>(start);
    co_return status.ok() ? status : FileError(status);
  }

  Task<Status> Open() {
    const Revisions& revisions = context_->keyspace.revisions;
    archive::EtcdSnapshotWriter::Options options{
        .directory = context_->shared->settings.scratch_directory,
        .revision = revisions.Of(at_),
        .revision_origin = revisions.TimestampOf(kFirstRevision)};
    if (auth::AccessControl* const access = context_->shared->access; access && !context_->tenant) {
      options.accounts = accounts::Export(*access->policy(), context_->keyspace_name());
    }
    return RunStep([options = std::move(options)](File& file) -> Status {
      ASSIGN_OR_RETURN(file.writer, archive::EtcdSnapshotWriter::Open(options));
      return absl::OkStatus();
    });
  }

  Task<Status> CopyLeases() {
    Backend& backend = context_->backend();
    LeaseId after;
    const auto list = [&](auto done) {
      backend.node().leases().List(
          after, kLeasesPerCallMax,
          {.deadline = backend.Deadline(), .space = context_->keyspace.leases}, std::move(done));
    };
    do {
      CO_ASSIGN_OR_RETURN(LeasePage page, co_await AwaitResult<LeasePage>(list));
      after = page.next_after;
      CO_RETURN_IF_ERROR(co_await AddLeases(std::move(page.leases)));
    } while (after);
    co_return absl::OkStatus();
  }

  Task<Status> AddLeases(std::vector<LeaseInfo> page) {
    return RunStep([leases = std::move(page)](File& file) {
      for (const LeaseInfo& lease : leases) {
        file.writer->AddLease(lease.space.FromStored(lease.id),
                              std::chrono::ceil<std::chrono::seconds>(lease.ttl).count());
      }
      return absl::OkStatus();
    });
  }

  Task<Status> CopyKeys() {
    const Snapshot snapshot = Snapshot::OfPast(context_, at_);
    snapshot.PrepareShards(Span());
    for (Snapshot::Cursor cursor = Span(); cursor;) {
      if (context_->backend().node().DiskIsFull()) {
        co_return FileError(
            Error(Reason::kDiskFull,
                  "this node's disk has no room for a temporary copy of the keyspace: free some "
                  "space, or use another node"));
      }
      CO_ASSIGN_OR_RETURN(auto rows, co_await snapshot.Next(&cursor, /*keys_only=*/false));
      CO_RETURN_IF_ERROR(co_await AddKeys(std::move(rows)));
    }
    co_return absl::OkStatus();
  }

  Task<Status> AddKeys(std::vector<kv::ScanRow> page) {
    return RunStep([rows = std::move(page), keyspace = context_->keyspace,
                    at_ms = MillisecondsOf(at_)](File& file) mutable -> Status {
      for (kv::ScanRow& row : rows) {
        const std::uint64_t expires_at_ms = row.expires_at_ms;
        mvccpb::KeyValue pair;
        ToKeyValue(std::move(row), keyspace, pair);
        if (expires_at_ms != 0 && pair.lease() == 0) {
          const std::uint64_t left_ms = expires_at_ms - std::min(expires_at_ms, at_ms);
          pair.set_lease(file.writer->LeaseForTtl(static_cast<std::int64_t>(left_ms / 1000 + 1)));
        }
        RETURN_IF_ERROR(file.writer->Add(pair));
      }
      return absl::OkStatus();
    });
  }

  static Status MeasureMore(File& file) {
    ASSIGN_OR_RETURN(file.measured, file.writer->Measure());
    return absl::OkStatus();
  }

  static Status ReadPiece(File& file) {
    ASSIGN_OR_RETURN(file.piece, file.writer->Read());
    return absl::OkStatus();
  }

  Task<Status> Measure() {
    while (!file_->measured) {
      CO_RETURN_IF_ERROR(co_await RunStep(&MeasureMore));
    }
    co_return absl::OkStatus();
  }

  Task<Status> Send() {
    pb::SnapshotResponse response;
    context_->FillHeader(at_, response);
    for (;;) {
      CO_RETURN_IF_ERROR(co_await RunStep(&ReadPiece));
      if (file_->piece.empty()) co_return absl::OkStatus();
      response.set_blob(std::move(file_->piece));
      response.set_remaining_bytes(file_->writer->remaining_bytes());
      CO_RETURN_IF_ERROR(co_await context_->call->Send(&response));
    }
  }

  Context* const context_;
  Timestamp at_;
  std::shared_ptr<File> file_ = std::make_shared<File>();
};

}  // namespace

Task<Status> SaveSnapshot(Context* context) {
  CO_ASSIGN_OR_RETURN(const auto request, co_await context->call->AwaitRequest());
  SnapshotSaver saver(context);
  CO_RETURN_IF_ERROR(co_await saver.CheckAllowed());
  SharedState& shared = *context->shared;
  if (shared.settings.scratch_directory.empty()) {
    co_return ErrorOf(absl::StatusCode::kUnimplemented,
                      "flotilla: this node has no directory for temporary files");
  }
  Status status = ErrorOf(
      absl::StatusCode::kUnavailable,
      fmt::format("flotilla: this node is already saving {} snapshots: retry, or use another node",
                  kSavedSnapshotsMax));
  std::atomic<int>& running =
      context->tenant != nullptr ? context->tenant->snapshots : shared.snapshots;
  if (++running <= kSavedSnapshotsMax) status = co_await saver.Run();
  saver.Close();
  --running;
  co_return status;
}

}  // namespace flotilla::etcd
