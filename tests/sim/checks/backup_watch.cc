#include "tests/sim/checks/backup_watch.h"

#include <fmt/format.h>

#include <utility>

#include "archive/prune.h"
#include "base/timestamp.h"
#include "shard/api/one_answer.h"

namespace flotilla::sim {
namespace {

constexpr ProcessId kBackupProcess = 900;
constexpr Duration kBackupPoll = std::chrono::milliseconds(10);
constexpr Duration kBackupPause = std::chrono::milliseconds(200);
constexpr Duration kBackupReadTimeout = std::chrono::seconds(2);

}  // namespace

BackupWatch::BackupWatch(EventLoop* loop, SimCluster* cluster, std::vector<std::string> keyspaces,
                         std::uint64_t seed)
    : cluster_(cluster),
      keyspaces_(std::move(keyspaces)),
      random_(seed),
      process_(loop, kBackupProcess),
      strand_(process_.NewStrand("backup watch")),
      scope_(strand_.get()) {}

void BackupWatch::Start() {
  running_ = true;
  cluster_->bucket().set_failure_chance(0.003);
  strand_->Post([this] { scope_.Spawn(Run()); });
}

void BackupWatch::Heal() {
  healed_ = true;
  cluster_->bucket().set_failure_chance(0);
}

void BackupWatch::Note(const Status& status) {
  if (status.ok()) return;
  last_error_ = status.ToString();
  const Reason reason = ReasonOf(status);
  if (reason == Reason::kBackupDamaged || reason == Reason::kInternal ||
      reason == Reason::kBadRequest || reason == Reason::kWrongCluster) {
    failure_ = "a backup, prune or restore failed: " + last_error_;
  }
}

void BackupWatch::CheckTotals() {
  if (failure_.empty()) failure_ = totals_.Check(cluster_->bucket().objects());
}

Task<int> BackupWatch::AnyNode() {
  for (;;) {
    const int node = static_cast<int>(random_.Below(cluster_->size()));
    if (cluster_->running(node) && cluster_->node(node)->Ready()) co_return node;
    co_await SleepFor(kBackupPoll);
  }
}

template <class T>
Task<StatusOr<T>> BackupWatch::Await(int node, Slot<StatusOr<T>> slot) {
  for (const std::uint64_t life = cluster_->life(node);;) {
    if (!cluster_->running(node) || cluster_->life(node) != life) {
      co_return Error(Reason::kUnreachable, "the node has died");
    }
    if (slot->has_value()) co_return std::move(**slot);
    co_await SleepFor(kBackupPoll);
  }
}

BackupLocation BackupWatch::AnyLocation() {
  if (random_.Chance(0.5)) return {.url = "s3://bucket"};
  return {.url = "directory", .client_store = cluster_->bucket().Open()};
}

Task<StatusOr<BackupWatch::Snapshot>> BackupWatch::Read(std::string keyspace, Timestamp timestamp) {
  const int node = co_await AnyNode();
  const auto deadline = [&] { return cluster_->process(node)->Now() + kBackupReadTimeout; };
  if (!timestamp) {
    const auto slot = std::make_shared<std::optional<StatusOr<Timestamp>>>();
    cluster_->node(node)->TakeTimestamps(
        1, deadline(), [slot](StatusOr<Timestamp> now) { *slot = std::move(now); });
    const StatusOr<Timestamp> now = co_await Await(node, slot);
    if (!now.ok()) co_return now.status();
    timestamp = *now;
  }
  const std::optional<kv::KeyspaceId> id = cluster_->node(node)->gateway().FindKeyspace(keyspace);
  if (!id) co_return Error(Reason::kKeyspaceNotFound, keyspace);
  Snapshot snapshot{
      .keyspace = keyspace.empty() ? "default" : keyspace, .timestamp = timestamp, .rows = {}};
  for (kv::ScanRequest scan{.keyspace = *id, .as_of = timestamp, .limit = 1'000};;) {
    const auto slot = std::make_shared<std::optional<StatusOr<kv::ScanPage>>>();
    std::vector<GatewayRequest> requests(1);
    requests[0].deadline = deadline();
    requests[0].call = ScanCall{.request = scan};
    cluster_->node(node)->gateway().Submit(
        std::move(requests), std::make_shared<OneAnswer>([slot](GatewayAnswer answer) {
          if (answer.status.ok()) {
            *slot = std::get<kv::ScanPage>(std::move(answer.result));
          } else {
            *slot = answer.status;
          }
        }));
    const StatusOr<kv::ScanPage> page = co_await Await(node, slot);
    if (!page.ok()) co_return page.status();
    for (const kv::ScanRow& row : page->rows) snapshot.rows.emplace(row.key, row);
    if (!page->more) co_return snapshot;
    scan.start = page->resume_key;
  }
}

Task<Status> BackupWatch::Drive(std::function<Backups::Interrupt(Backups&, BackupObserver)> start,
                                std::shared_ptr<BackupProgress> progress) {
  const int node = co_await AnyNode();
  const auto end = std::make_shared<std::optional<StatusOr<bool>>>();
  const Backups::Interrupt interrupt = start(
      cluster_->node(node)->backups(),
      {.on_progress =
           [progress](const BackupProgress& now) {
             if (now.job) *progress = now;
           },
       .on_end =
           [end](const Status& status) { *end = status.ok() ? StatusOr<bool>(true) : status; }});
  // An operator does not wait for ever for a node that is cut off.
  const bool early = !healed_ && random_.Chance(0.25);
  const Duration patience = std::chrono::milliseconds(early     ? random_.Between(10, 300)
                                                      : healed_ ? 60'000
                                                                : 5'000);
  strand_->After(patience, interrupt);
  const StatusOr<bool> ended = co_await Await(node, end);
  Note(ended.status());
  CheckTotals();
  co_return ended.status();
}

Task<StatusOr<Timestamp>> BackupWatch::BackUp() {
  BackupRequest request{.location = AnyLocation(),
                        .keyspaces = {},
                        .full = random_.Chance(0.05),
                        .resume_job = backup_job_};
  for (const std::string& name : keyspaces_)
    request.keyspaces.push_back(name.empty() ? "default" : name);
  const auto progress = std::make_shared<BackupProgress>();
  const auto start = [&](Backups& backups, BackupObserver observer) {
    return backups.Create(request, std::move(observer));
  };
  const Status status = co_await Drive(start, progress);
  if (progress->job) backup_job_ = progress->job;
  if (!status.ok()) co_return status;
  co_return progress->timestamp;
}

Task<> BackupWatch::Prune(Timestamp keep_from) {
  const std::shared_ptr<archive::ObjectStore> store = cluster_->bucket().Open();
  const archive::PruneOptions options{.keep_from = keep_from};
  const StatusOr<archive::PruneReport> pruned =
      co_await archive::PruneArchive(store.get(), options);
  Note(pruned.status());
  CheckTotals();
}

Task<bool> BackupWatch::Restore(Snapshot expected, std::string name, bool replace) {
  const auto progress = std::make_shared<BackupProgress>();
  const auto start = [&](Backups& backups, BackupObserver observer) {
    return backups.Restore({.location = AnyLocation(),
                            .keyspace = expected.keyspace,
                            .into = name,
                            .timestamp = expected.timestamp,
                            .replace = replace,
                            .resume_job = progress->job},
                           std::move(observer));
  };
  // The keyspace exists for clients only once it is whole, so whatever can be read is compared.
  for (bool complete = false;; co_await SleepFor(kBackupPause)) {
    if (!complete) {
      const Status status = co_await Drive(start, progress);
      if (ReasonOf(status) == Reason::kBackupNotFound) co_return false;
      // The administrator cancels jobs at random, and then the restore starts again.
      if (ReasonOf(status) == Reason::kCancelled) progress->job = JobId();
      complete = status.ok();
    }
    // From the end of a replacement on, no node may serve the old keyspace.
    if (replace && !complete) continue;
    const StatusOr<Snapshot> restored = co_await Read(name, Timestamp());
    if (!restored.ok()) continue;
    Compare(expected, *restored);
    co_return true;
  }
}

Task<Reason> BackupWatch::Change(DirectoryCall call) {
  const int node = co_await AnyNode();
  const auto slot = std::make_shared<std::optional<StatusOr<Reason>>>();
  cluster_->node(node)->ChangeDirectory(
      std::move(call), cluster_->process(node)->Now() + kBackupReadTimeout,
      [slot](const DirectoryAnswer& answer) { slot->emplace(ReasonOf(answer.status)); });
  const StatusOr<Reason> changed = co_await Await(node, slot);
  co_return changed.value_or(Reason::kUnreachable);
}

Task<> BackupWatch::DropAndUndrop(Snapshot expected, std::string name) {
  const DirectoryCall drop = DropKeyspaceCall{.name = name, .retain = true};
  const DirectoryCall undrop = UndropKeyspaceCall{.name = name};
  co_await Change(drop);
  for (;;) {
    co_await SleepFor(kBackupPause);
    co_await Change(undrop);
    const StatusOr<Snapshot> back = co_await Read(name, Timestamp());
    if (!back.ok()) continue;
    Compare(expected, *back);
    co_return;
  }
}

Task<> BackupWatch::RestoreAndCompare(Snapshot expected, bool required) {
  const std::string name = fmt::format("restored{}", ++restores_);
  const bool restored = co_await Restore(expected, name, /*replace=*/false);
  if (!restored) {
    if (required) failure_ = "the newest backup cannot be restored: " + last_error_;
    co_return;
  }
  const int node = co_await AnyNode();
  if (!healed_ &&
      cluster_->node(node)->DirectoryView()->cluster_version() >= kWholeBackupsVersion) {
    if (random_.Chance(0.3)) {
      co_await DropAndUndrop(expected, name);
    } else if (last_restored_ && random_.Chance(0.7)) {
      co_await Restore(*last_restored_, name, /*replace=*/true);
    }
  }
  last_restored_ = std::move(expected);
  // It purges the live keyspace, and then those that are retained.
  for (const DirectoryCall purge = DropKeyspaceCall{name};; co_await SleepFor(kBackupPause)) {
    const Reason purged = co_await Change(purge);
    if (purged == Reason::kKeyspaceNotFound) break;
  }
}

void BackupWatch::Compare(const Snapshot& expected, const Snapshot& restored) {
  ++compared_;
  const auto fail = [&](const std::string& key, std::string_view problem) {
    failure_ = fmt::format("in the restore of {} at timestamp {}, '{}' {}", expected.keyspace,
                           expected.timestamp.value(), key, problem);
  };
  for (const auto& [key, row] : restored.rows) {
    if (!expected.rows.contains(key)) fail(key, "exists, but did not then");
  }
  for (const auto& [key, row] : expected.rows) {
    if (row.expires_at_ms != 0 && row.expires_at_ms <= MillisecondsOf(restored.timestamp)) continue;
    const auto found = restored.rows.find(key);
    if (found == restored.rows.end()) {
      fail(key, "is missing");
    } else if (found->second.value != row.value ||
               found->second.expires_at_ms != row.expires_at_ms) {
      fail(key, "has another value or expiry");
    } else if (found->second.version < row.version) {
      fail(key, "has an older version");
    }
  }
}

Task<> BackupWatch::Run() {
  std::vector<Snapshot> snapshots;
  while (!ended_ && failure_.empty()) {
    const std::string keyspace = keyspaces_[random_.Below(keyspaces_.size())];
    StatusOr<Snapshot> between = co_await Read(keyspace, Timestamp());
    if (between.ok()) snapshots.push_back(*std::move(between));
    co_await SleepFor(std::chrono::milliseconds(random_.Between(0, 1'500)));
    const StatusOr<Timestamp> backup = co_await BackUp();
    if (!backup.ok()) continue;
    StatusOr<Snapshot> newest = co_await Read(keyspace, *backup);
    if (!snapshots.empty() && random_.Chance(0.2)) {
      co_await Prune(snapshots[random_.Below(snapshots.size())].timestamp);
    }
    // An older snapshot may lie in no backup's time, and the end of a run waits for a comparison.
    if (newest.ok() && (snapshots.empty() || healed_ || random_.Chance(0.5))) {
      co_await RestoreAndCompare(*std::move(newest), /*required=*/true);
    } else if (!snapshots.empty()) {
      co_await RestoreAndCompare(snapshots[random_.Below(snapshots.size())], /*required=*/false);
    }
    if (snapshots.size() > 3) snapshots.erase(snapshots.begin(), snapshots.end() - 3);
  }
  running_ = false;
}

}  // namespace flotilla::sim
