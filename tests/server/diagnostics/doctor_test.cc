// The doctor's thresholds, and the cases that are hard to bring about with real processes.
#include "server/diagnostics/doctor.h"

#include <gmock/gmock.h>
#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace flotilla::diagnostics {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

// Five healthy nodes, all of which vote in the directory. The first three hold the one shard.
class Doctor : public testing::Test {
 protected:
  static constexpr std::int64_t kNowMs = 1'800'000'000'000;

  Doctor() {
    Merge(
        "cluster_version: 9 collector_id: 1 directory_voters: [1, 2, 3, 4, 5] "
        "keyspaces { id: 1 name: 'default' replicas: 3 retention { seconds: 600 } } "
        "shards { group_id: 2 keyspace_id: 1 keyspace: 'default' voters: [1, 2, 3] }",
        snapshot_);
    snapshot_.set_time_ms(kNowMs);
    snapshot_.set_cluster_time_ms(kNowMs);
    for (int id = 1; id <= 5; ++id) {
      Merge("node { node_id: " + std::to_string(id) +
                " } report { state: NODE_STATE_SERVING max_cluster_version: 9 disk_total_bytes: "
                "9000 disk_free_bytes: 5000 disk_reserve_bytes: 100 }",
            *snapshot_.add_members());
    }
  }

  static void Merge(const std::string& text, google::protobuf::Message& into) {
    ASSERT_TRUE(google::protobuf::TextFormat::MergeFromString(text, &into)) << text;
  }
  static std::uint64_t SecondsAgo(std::int64_t seconds) {
    return static_cast<std::uint64_t>(kNowMs - 1000 * seconds) << 18;
  }
  v1::ClusterSnapshot& snapshot() { return snapshot_; }
  v1::MemberSnapshot& member(int id) { return *snapshot_.mutable_members(id - 1); }
  v1::Job& AddJob(const std::string& text, std::int64_t seconds_ago) {
    v1::Job& job = *snapshot_.add_jobs();
    job.set_state(v1::JOB_STATE_RUNNING);
    job.set_created(SecondsAgo(seconds_ago));
    job.set_updated(job.created());
    Merge(text, job);
    return job;
  }
  std::vector<std::string> Rules(const v1::DiagnoseRequest& request = {}) const {
    const std::vector<v1::Finding> findings = Examine(snapshot_, request);
    std::vector<std::string> rules;
    rules.reserve(findings.size());
    for (const v1::Finding& finding : findings) rules.push_back(finding.rule());
    return rules;
  }

 private:
  v1::ClusterSnapshot snapshot_;
};

TEST_F(Doctor, TheWeakestGroupDecidesHowManyNodesMayFail) {
  EXPECT_THAT(Rules(), IsEmpty());
  EXPECT_EQ(ToleratedFailures(snapshot()), 1);
  member(2).clear_report();
  EXPECT_EQ(ToleratedFailures(snapshot()), 0);
  member(3).clear_report();
  Merge(
      "report { problems { kind: PROBLEM_KIND_SHARD_UNAVAILABLE group_id: 2 } problems { kind: "
      "PROBLEM_KIND_PEER_UNREACHABLE node_id: 2 } }",
      member(1));
  EXPECT_EQ(ToleratedFailures(snapshot()), -1);
  EXPECT_THAT(Rules(), ElementsAre("quorum_lost", "node_down", "node_down"));
  EXPECT_EQ(Examine(snapshot())[0].summary(), "no quorum for 1 shard");
}

TEST_F(Doctor, EachRuleOfANodeHasItsThreshold) {
  struct Case {
    const char* rule;
    const char* below;
    const char* above;
  };
  for (const Case& one : std::initializer_list<Case>{
           {"disk_low", "disk_free_bytes: 410", "disk_free_bytes: 390"},
           {"disk_full", "disk_total_bytes: 0 disk_free_bytes: 0", "disk_free_bytes: 99"},
           {"disk_slow", "syncs: 2 sync_seconds: 0.9", "syncs: 3 sync_seconds: 0.11"},
           {"write_stall", "", "write_stalled_replicas: 1"},
           {"lost_writes", "", "lost_writes: 1"},
           {"hot_key",
            "hot_keys { share: 1 requests_per_second: 499 } hot_keys { share: 0.4 "
            "requests_per_second: 9999 }",
            "hot_keys { share: 0.5 requests_per_second: 500 }"},
           {"lock_convoy", "contended_locks { waiting: 4 }",
            "contended_locks { waiting: 5 } contended_locks { waiting: 5 }"},
           {"certificate_expiring", "certificate_expiry_seconds: 1801300000",
            "certificate_expiry_seconds: 1801200000"},
           {"shard_unavailable", "", "problems { kind: PROBLEM_KIND_SHARD_UNAVAILABLE }"},
           {"replica_differs", "", "problems { kind: PROBLEM_KIND_REPLICA_DIFFERS group_id: 2 }"},
           {"replica_stalled", "", "problems { kind: PROBLEM_KIND_REPLICA_STALLED group_id: 2 }"},
           {"duplicate_identity", "", "problems { kind: PROBLEM_KIND_DUPLICATE_IDENTITY }"}}) {
    Merge(one.below, *member(1).mutable_report() = member(2).report());
    EXPECT_THAT(Rules(), IsEmpty()) << one.rule;
    Merge(one.above, *member(1).mutable_report() = member(2).report());
    EXPECT_THAT(Rules(), ElementsAre(one.rule));
  }
}

TEST_F(Doctor, AnOlderReleaseIsUpAndTheWorstComesFirst) {
  member(2).clear_report();
  member(2).set_older_release(true);
  member(4).clear_report();
  member(5).mutable_report()->set_certificate_expiry_seconds(1);
  EXPECT_THAT(Rules(), ElementsAre("certificate_expiring", "node_down", "upgrade_unfinalized"));
  EXPECT_EQ(Examine(snapshot()).back().command(), "kvctl upgrade status");
  EXPECT_EQ(ToleratedFailures(snapshot()), 1);
}

TEST_F(Doctor, ASlowResponseIsNoSkewAndTheCollectorCanBeTheWrongOne) {
  Merge("clock_offset_seconds: 1.5 round_trip_seconds: 1.9", member(2));
  EXPECT_THAT(Rules(), IsEmpty());
  for (int id = 2; id <= 5; ++id) member(id).set_clock_offset_seconds(-30);
  ASSERT_THAT(Rules(), ElementsAre("clock_skew"));
  EXPECT_EQ(Examine(snapshot())[0].summary(), "the clock of n1 is 30 s ahead");
}

TEST_F(Doctor, ALongDrainIsStuckOnlyWithoutMoves) {
  AddJob("kind: JOB_KIND_DRAIN from_node_id: 3", 3600);
  v1::Job& move = AddJob("kind: JOB_KIND_MOVE group_id: 2 from_node_id: 3 to_node_id: 4", 500);
  EXPECT_THAT(Rules(), IsEmpty());
  move.set_updated(SecondsAgo(601));
  ASSERT_THAT(Rules(), ElementsAre("job_stuck"));
  EXPECT_THAT(Examine(snapshot())[0].summary(), HasSubstr("(move of shard 2 from n3 to n4)"));
  move.set_state(v1::JOB_STATE_DONE);
  ASSERT_THAT(Rules(), ElementsAre("job_stuck"));
  EXPECT_EQ(Examine(snapshot())[0].command(), "kvctl node drain 3 --dry-run");
}

TEST_F(Doctor, OnlyALaterSuccessClearsAFailedBackup) {
  AddJob("job_id: 2 kind: JOB_KIND_BACKUP state: JOB_STATE_FAILED", 100);
  v1::Job& done = AddJob("job_id: 1 kind: JOB_KIND_BACKUP state: JOB_STATE_DONE", 200);
  Merge("backups { job_id: 2 } backups { job_id: 1 time_ms: 1799999800000 }", snapshot());
  snapshot().mutable_keyspaces(0)->set_last_backup_timestamp(SecondsAgo(200));
  v1::DiagnoseRequest request;
  request.set_backup_age_max_seconds(199);
  EXPECT_THAT(Rules(request), ElementsAre("backup_failed", "backup_stale"));
  done.set_updated(SecondsAgo(50));
  request.set_backup_age_max_seconds(200);
  EXPECT_THAT(Rules(request), IsEmpty());
}

TEST_F(Doctor, KeysAreEscapedAndStayOutOfCommands) {
  Merge(
      R"(report { hot_keys { group_id: 2 keyspace: 's' key: '\033[2J\n$(x)\377' share: 1 requests_per_second: 900 } })",
      member(1));
  const v1::Finding finding = Examine(snapshot()).at(0);
  EXPECT_EQ(finding.summary(), R"(key "\x1b[2J\n$(x)\xff" in keyspace s is hot)");
  EXPECT_EQ(finding.command(), "kvctl group show 2");
}

TEST_F(Doctor, AQuotaIsNearFromFourFifthsOn) {
  v1::Keyspace& keyspace = *snapshot().mutable_keyspaces(0);
  Merge("quota { bytes: 1000 } used_bytes: 799", keyspace);
  EXPECT_THAT(Rules(), IsEmpty());
  keyspace.set_used_bytes(800);
  EXPECT_THAT(Rules(), ElementsAre("quota_near"));
  keyspace.set_used_bytes(1000);
  EXPECT_THAT(Rules(), ElementsAre("quota_full"));
}

TEST_F(Doctor, ManyTenantsGiveOneFindingThatStartsWithTheWorst) {
  for (int i = 1; i <= 1000; ++i) {
    v1::KeyspaceUse& use = *snapshot().add_uses();
    use.set_keyspace("t" + std::to_string(i));
    use.set_tenant(true);
    use.set_recently_refused(i);
  }
  ASSERT_THAT(Rules(), ElementsAre("tenant_without_keyspace", "quota_refusals"));
  EXPECT_EQ(Examine(snapshot())[1].command(), "kvctl tenant show t1000");
}

TEST_F(Doctor, ManyShardsGiveOneShortFinding) {
  for (int i = 0; i < 1000; ++i) Merge("keyspace_id: 1 voters: [1, 2]", *snapshot().add_shards());
  ASSERT_THAT(Rules(), ElementsAre("under_replicated"));
  EXPECT_EQ(Examine(snapshot())[0].evidence(7), "and 993 more");
}

}  // namespace
}  // namespace flotilla::diagnostics
