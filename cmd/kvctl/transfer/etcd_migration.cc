#include "cmd/kvctl/transfer/etcd_migration.h"

#include <fmt/format.h>

#include <csignal>
#include <memory>
#include <utility>

#include "cmd/kvctl/cli/stop_on_interrupt.h"
#include "cmd/kvctl/transfer/etcd_watch.h"

namespace flotilla::kvctl {
namespace {

using client::MonotonicNow;

// Of the copy and of the cut-over. Following is retried until a signal arrives.
constexpr int kMigrationAttempts = 10;
constexpr Duration kMigrationTick = std::chrono::milliseconds(200);
constexpr Duration kEtcdPollInterval = std::chrono::seconds(1);
constexpr Duration kLagNoteInterval = std::chrono::seconds(10);
// The cut-over copies the rest if the watch is behind and silent for this long.
constexpr Duration kCatchUpStall = std::chrono::seconds(2);

class EtcdMigration {
 public:
  EtcdMigration(Session& session, EtcdData& source, client::Client& destination, EtcdLeases& leases,
                EtcdSource* followed)
      : session_(session),
        source_(source),
        followed_(followed),
        leases_(leases),
        mirror_(source, destination, leases) {}

  StatusOr<EtcdImportResult> Run() {
    const bool follow = followed_ != nullptr;
    // The second signal ends the process, even if it is not of the same kind as the first.
    const std::stop_callback abort_next(signals_.token(), [] {
      std::signal(SIGINT, SIG_DFL);
      std::signal(SIGTERM, SIG_DFL);
    });
    RETURN_IF_ERROR(WithRetries([&] {
      RETURN_IF_ERROR(CopyIfNeeded());
      return follow ? absl::OkStatus() : Finish();
    }));
    if (!follow) return result_;

    following_ = true;
    Note(
        fmt::format("copied revision {}; following etcd. To cut over, stop etcd's clients and "
                    "press Ctrl-C",
                    result_.source_revision));
    note_at_ = MonotonicNow() + kLagNoteInterval;
    while (!Signalled()) {
      if (const Status status = Follow(); !status.ok()) RETURN_IF_ERROR(Recover(status));
    }
    Note("cutting over: catching up and verifying; a second signal aborts");
    RETURN_IF_ERROR(WithRetries([this] { return CutOver(); }));
    return result_;
  }

 private:
  bool Signalled() const { return signals_.token().stop_requested(); }

  Status CheckCancelled() const {
    return !following_ && Signalled() ? Error(Reason::kCancelled, "interrupted") : Status();
  }

  void Note(std::string_view text) {
    session_.Progress("");
    session_.Note(text);
  }

  void Warn(std::string_view text) {
    session_.Progress("");
    session_.Warn(text);
  }

  Status WithRetries(const std::function<Status()>& phase) {
    for (int attempt = 1;; ++attempt) {
      Status status = phase();
      if (status.ok() || attempt == kMigrationAttempts) return status;
      RETURN_IF_ERROR(CheckCancelled());
      RETURN_IF_ERROR(Recover(status));
    }
  }

  // Prepares another attempt, or returns the error if that cannot help.
  Status Recover(const Status& error) {
    const Reason reason = ReasonOf(error);
    if (reason == Reason::kTimestampTooOld || reason == Reason::kLeaseNotFound ||
        reason == Reason::kSessionExpired) {
      synchronized_ = false;
    } else if (InfoOf(reason).retry == Retry::kNever) {
      return error;
    }
    watch_.reset();
    Warn(fmt::format("{}; {}", MessageOf(error), synchronized_ ? "retrying" : "resynchronizing"));
    client::PauseUntil(MonotonicNow() + kMigrationTick, {});
    return absl::OkStatus();
  }

  StatusOr<std::int64_t> SourceRevision() {
    ASSIGN_OR_RETURN(const std::int64_t revision, source_.Revision());
    if (revision >= result_.source_revision) return revision;
    // Resynchronizing could destroy the only copy of what etcd has lost.
    return Error(Reason::kConditionFailed,
                 fmt::format("etcd went back from revision {} to {}: it was restored or replaced",
                             result_.source_revision, revision));
  }

  Status Synchronize(std::int64_t revision, std::string_view activity) {
    watch_.reset();
    synchronized_ = false;
    MonoTime show_at = MonotonicNow() + kMigrationTick;
    const auto progress = [&](std::uint64_t keys) {
      if (MonotonicNow() >= show_at) {
        session_.Progress(fmt::format("{} revision {}: {} keys", activity, revision, keys));
        show_at = MonotonicNow() + kMigrationTick;
      }
      return CheckCancelled();
    };
    ASSIGN_OR_RETURN(result_.counts, mirror_.Synchronize(revision, progress));
    result_.source_revision = revision;
    synchronized_ = true;
    return absl::OkStatus();
  }

  Status CopyIfNeeded() {
    if (synchronized_) return absl::OkStatus();
    ASSIGN_OR_RETURN(const std::int64_t revision, SourceRevision());
    return Synchronize(revision, "copying");
  }

  // Returns whether any events arrived within `wait`.
  StatusOr<bool> ApplyNextEvents(Duration wait) {
    if (!watch_) {
      RETURN_IF_ERROR(SourceRevision().status());
      ASSIGN_OR_RETURN(watch_, EtcdWatch::Open(*followed_, result_.source_revision));
    }
    ASSIGN_OR_RETURN(std::vector<mvccpb::Event> events, watch_->Next(wait));
    if (events.empty()) return false;
    const std::int64_t revision = events.back().kv().mod_revision();
    const std::size_t count = events.size();
    synchronized_ = false;
    RETURN_IF_ERROR(mirror_.Apply(std::move(events)));
    synchronized_ = true;
    result_.source_revision = revision;
    result_.changes += count;
    return true;
  }

  Status Follow() {
    RETURN_IF_ERROR(CopyIfNeeded());
    RETURN_IF_ERROR(leases_.CheckAlive());
    RETURN_IF_ERROR(ApplyNextEvents(kMigrationTick).status());
    if (MonotonicNow() < poll_at_) return absl::OkStatus();
    RETURN_IF_ERROR(PollLeases());
    poll_at_ = MonotonicNow() + kEtcdPollInterval;
    return ReportLag();
  }

  // A watch reports no leases. A copy is revoked only after the revisions before its end are
  // applied, because those may move its keys to other leases.
  Status PollLeases() {
    if (result_.source_revision < ended_by_revision_) return absl::OkStatus();
    RETURN_IF_ERROR(leases_.RevokeEnded(ended_leases_));
    ASSIGN_OR_RETURN(EtcdLeases::Ids ended, leases_.Poll());
    ASSIGN_OR_RETURN(ended_by_revision_, SourceRevision());
    ended_leases_ = std::move(ended);
    return absl::OkStatus();
  }

  Status ReportLag() {
    ASSIGN_OR_RETURN(const std::int64_t revision, SourceRevision());
    std::string text = fmt::format("at revision {}, lag {} revisions", result_.source_revision,
                                   revision - result_.source_revision);
    if (text == noted_lag_) return absl::OkStatus();
    session_.Progress(text);
    if (MonotonicNow() >= note_at_ || session_.flags.verbose) {
      Note(text);
      noted_lag_ = std::move(text);
      note_at_ = MonotonicNow() + kLagNoteInterval;
    }
    return absl::OkStatus();
  }

  Status CutOver() {
    ASSIGN_OR_RETURN(const std::int64_t target, SourceRevision());
    while (synchronized_ && result_.source_revision < target) {
      ASSIGN_OR_RETURN(synchronized_, ApplyNextEvents(kCatchUpStall));
    }
    RETURN_IF_ERROR(CopyIfNeeded());
    RETURN_IF_ERROR(Synchronize(result_.source_revision, "verifying"));
    if (result_.counts.differences == 0) return Finish();
    // The pass has repaired them, and the retry verifies that.
    return Error(Reason::kTxnConflict,
                 fmt::format("the keyspace differed from etcd in {} of its keys, which were "
                             "overwritten or deleted: stop any client that writes to it",
                             result_.counts.differences));
  }

  Status Finish() {
    ASSIGN_OR_RETURN(const EtcdLeases::Ids ended, leases_.Poll());
    ASSIGN_OR_RETURN(const std::int64_t revision, SourceRevision());
    RETURN_IF_ERROR(leases_.RevokeEnded(ended));
    // This gives each holder a whole TTL to reconnect.
    RETURN_IF_ERROR(leases_.RenewAll());
    RETURN_IF_ERROR(leases_.CheckAlive());
    result_.leases = leases_.size();
    result_.source_changed = revision != result_.source_revision;
    if (result_.source_changed) {
      Warn(
          fmt::format("etcd is still being written, by clients or by expiring leases: it is at "
                      "revision {}, and the import ends at revision {}",
                      revision, result_.source_revision));
    }
    return absl::OkStatus();
  }

  Session& session_;
  EtcdData& source_;
  EtcdSource* const followed_;
  EtcdLeases& leases_;
  EtcdMirror mirror_;
  StopOnInterrupt signals_;
  EtcdImportResult result_;
  // Whether the keyspace is known to equal result_.source_revision.
  bool synchronized_ = false;
  // From then on, a signal starts the cut-over.
  bool following_ = false;
  // If set, it continues after result_.source_revision.
  std::unique_ptr<EtcdWatch> watch_;
  EtcdLeases::Ids ended_leases_;
  std::int64_t ended_by_revision_ = 0;
  MonoTime poll_at_;
  MonoTime note_at_;
  std::string noted_lag_;
};

}  // namespace

StatusOr<EtcdImportResult> MigrateEtcd(Session& session, EtcdData& source,
                                       client::Client& destination, EtcdLeases& leases,
                                       EtcdSource* followed) {
  auto result = EtcdMigration(session, source, destination, leases, followed).Run();
  session.Progress("");
  return result;
}

}  // namespace flotilla::kvctl
