// A NodeWorld that takes backups to its simulated bucket, and restores them.
#pragma once

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <optional>
#include <string>

#include "shard/directory/job_edits.h"
#include "tests/node/system/node_world.h"

namespace flotilla {

class BackupWorld : public NodeWorld {
 public:
  using Rows = std::map<std::string, std::string>;

  static NodeOptions WithoutBalancer() {
    NodeOptions options;
    options.balance = false;
    return options;
  }

  // Chunks have 512 bytes, and each run is merged in a pass of its own.
  explicit BackupWorld(int nodes = 3, bool old = false, NodeOptions options = WithoutBalancer())
      : NodeWorld(std::move(options), nodes, 0, old) {}
  struct NotStarted {};
  explicit BackupWorld(NotStarted) : NodeWorld(WithoutBalancer(), 3, 0, false, /*start=*/false) {}

  struct Run {
    BackupProgress progress;
    std::string notices;
    std::optional<Status> end;
    Backups::Interrupt interrupt;
  };
  using RunPtr = std::shared_ptr<Run>;

  static BackupObserver ObserverOf(const RunPtr& run) {
    return {.on_progress =
                [run](const BackupProgress& progress) {
                  run->progress = progress;
                  run->notices += progress.notice;
                },
            .on_end = [run](const Status& status) { run->end = status; }};
  }
  RunPtr StartBackup(BackupRequest request = {}, int number = 0) {
    auto run = std::make_shared<Run>();
    request.location.url = "s3://bucket";
    run->interrupt = node(number).backups().Create(std::move(request), ObserverOf(run));
    return run;
  }
  RunPtr StartRestore(RestoreRequest request = {}, int number = 0) {
    auto run = std::make_shared<Run>();
    request.location.url = "s3://bucket";
    run->interrupt = node(number).backups().Restore(std::move(request), ObserverOf(run));
    return run;
  }
  Status End(const RunPtr& run) {
    EXPECT_TRUE(Await([&] { return run->end.has_value(); }, std::chrono::seconds(120)));
    return run->end.value_or(Error(Reason::kInternal, "it did not end"));
  }
  BackupProgress BackUp(BackupRequest request = {}) {
    const RunPtr run = StartBackup(std::move(request));
    EXPECT_EQ(End(run), absl::OkStatus());
    return run->progress;
  }
  Rows Restored(Timestamp at = {}) {
    const std::string name = fmt::format("copy{}", ++copies_);
    EXPECT_EQ(
        End(StartRestore({.location = {}, .keyspace = "default", .into = name, .timestamp = at})),
        absl::OkStatus());
    return All(name);
  }

  Timestamp Write(const std::string& key, std::optional<std::string> value) {
    kv::CommandView command;
    command.ops.push_back(
        {.kind = value ? kv::WriteKind::kPut : kv::WriteKind::kDelete, .key = key});
    if (value) command.ops[0].value = *value;
    const GatewayAnswer answer = Wait(Begin(0, WriteCall{Bytes(kv::EncodeCommand(command))}));
    EXPECT_EQ(answer.status, absl::OkStatus());
    return answer.origin.timestamp;
  }
  LeaseId Grant(Duration ttl) {
    LeaseId id;
    node(0).leases().Grant({.ttl = ttl}, loop().now() + std::chrono::seconds(9),
                           [&](const StatusOr<LeaseInfo>& lease) { id = lease.value().id; });
    EXPECT_TRUE(Await([&] { return static_cast<bool>(id); }));
    return id;
  }
  Timestamp Attach(LeaseId lease, kv::KeyspaceId keyspace, const std::vector<std::string>& keys) {
    kv::CommandView command{.keyspace = keyspace};
    for (const std::string& key : keys) command.ops.push_back({.key = key, .value = "v"});
    WriteCall write{Bytes(kv::EncodeCommand(command))};
    write.guards =
        std::make_shared<const WriteGuards>(WriteGuards{.leases = std::vector(keys.size(), lease)});
    return std::get<kv::WriteResult>(Wait(Begin(0, write)).result).timestamp;
  }
  Rows Fill(int count) {
    for (int i = 0; i < count; ++i)
      Write(fmt::format("key{:03}", i), std::string(200, 'a' + i % 26));
    return All();
  }
  Rows All(const std::string& name = "default") {
    Rows rows;
    const std::optional<kv::KeyspaceId> id = node(0).gateway().FindKeyspace(name);
    if (!id) return {{"(hidden)", ""}};
    for (kv::ScanRequest scan{.keyspace = *id};;) {
      const auto page = std::get<kv::ScanPage>(Wait(Begin(0, ScanCall{.request = scan})).result);
      for (const kv::ScanRow& row : page.rows) rows[row.key] = row.value;
      if (!page.more) return rows;
      scan.start = page.resume_key;
    }
  }
  // Lets the default keyspace forget everything that no backup holds.
  void CollectGarbage() {
    EXPECT_TRUE(
        Change(0, AlterKeyspaceCall{.name = "default", .retention = Duration(0)}).status.ok());
    RunFor(std::chrono::minutes(16));
    Write("tick", "");
    Write("tick", std::nullopt);
    for (int i = 0; i < cluster().size(); ++i) {
      node(i).RunVacuum(GroupId(), loop().now() + std::chrono::seconds(30), [](const auto&) {});
    }
    RunFor(std::chrono::seconds(20));
  }
  void TruncateLog(int number) {
    node(number).TriggerSnapshot(kFirstDataGroup, IdentityOf(number),
                                 loop().now() + std::chrono::seconds(5),
                                 [](const auto& taken) { EXPECT_TRUE(taken.ok()); });
    RunFor(std::chrono::seconds(1));
  }
  JobRecord Job(JobId id) { return *node(0).DirectoryView()->Find(id); }
  Timestamp Hold() { return HoldOn(*node(0).DirectoryView(), "default"); }
  std::map<std::string, std::string>& objects() { return cluster().bucket().objects(); }

 private:
  int copies_ = 0;
};

}  // namespace flotilla
