#include "server/metrics/metrics.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <fstream>
#include <iterator>
#include <map>
#include <regex>
#include <set>
#include <sstream>

#include "node/health/rules.h"
#include "server/v1/session/transact_session.h"
#include "tests/server/fake_gateway.h"
#include "tests/server/fake_transactions.h"
#include "tests/server/still_clock.h"

namespace flotilla {
namespace {

using std::chrono::microseconds;
using std::chrono::seconds;

struct Sample {
  std::string name;
  std::string labels;
  double value = 0;
};

// What a scrape would make of the page, held to the letter of the text format 0.0.4.
class Page {
 public:
  explicit Page(const std::string& text) {
    EXPECT_TRUE(text.ends_with('\n'));
    std::istringstream lines(text);
    for (std::string line; std::getline(lines, line);) Read(line);
  }

  double Value(const std::string& name, const std::string& labels = "") const {
    for (const Sample& sample : samples_) {
      if (sample.name == name && sample.labels == labels) return sample.value;
    }
    ADD_FAILURE() << "no sample " << name << "{" << labels << "}";
    return -1;
  }
  const std::vector<Sample>& samples() const { return samples_; }
  const std::map<std::string, std::string>& types() const { return types_; }

 private:
  void Read(const std::string& line) {
    static const std::regex help("# HELP ([a-zA-Z_:][a-zA-Z0-9_:]*) (.+)");
    static const std::regex type(
        "# TYPE ([a-zA-Z_:][a-zA-Z0-9_:]*) (counter|gauge|histogram|summary|untyped)");
    static const std::regex sample(
        "([a-zA-Z_:][a-zA-Z0-9_:]*)(\\{(([a-zA-Z_][a-zA-Z0-9_]*=\"([^\"\\\\]|\\\\.)*\",?)+)\\})? "
        "([-+]?[0-9.]+(e[-+]?[0-9]+)?|[+-]Inf|NaN)");
    std::smatch match;
    if (std::regex_match(line, match, help)) {
      EXPECT_TRUE(helped_.insert(match[1]).second) << "twice: " << line;
    } else if (std::regex_match(line, match, type)) {
      EXPECT_TRUE(types_.emplace(match[1], match[2]).second) << "twice: " << line;
      family_ = match[1];
    } else if (std::regex_match(line, match, sample)) {
      samples_.push_back({match[1], match[3], std::stod(match[6])});
      EXPECT_TRUE(seen_.insert(match[1].str() + match[2].str()).second) << "twice: " << line;
      EXPECT_TRUE(helped_.contains(family_) && OfFamily(match[1])) << line;
    } else {
      ADD_FAILURE() << "not a line of the format: " << line;
    }
  }

  bool OfFamily(const std::string& name) const {
    if (types_.at(family_) != "histogram") return name == family_;
    return name == family_ + "_bucket" || name == family_ + "_sum" || name == family_ + "_count";
  }

  std::set<std::string> helped_;
  std::map<std::string, std::string> types_;
  std::set<std::string> seen_;
  std::string family_;
  std::vector<Sample> samples_;
};

NodeInfo BusyNode() {
  NodeInfo node;
  node.node = NodeId(3);
  node.log.segments = 4;
  node.log.appended_bytes = 1'000'000'000'000;
  node.log.sync_time_total = std::chrono::milliseconds(1500);
  for (const std::uint64_t id : {1, 2}) {
    GroupInfo& group = node.groups.emplace_back();
    group.group = GroupId(id);
    group.core.role = id == 2 ? raft::Role::kLeader : raft::Role::kFollower;
    group.core.term = raft::Term(7);
    group.core.last = raft::Index(100);
    if (id == 1) continue;
    for (const std::uint64_t follower : {1, 2}) {
      raft::FollowerProgress progress;
      progress.node = NodeId(follower);
      progress.match = raft::Index(90 + follower);
      group.core.followers.push_back(progress);
    }
  }
  return node;
}

TEST(MetricsPage, ShowsSyncLatencyAndWriteStalls) {
  NodeInfo node = BusyNode();
  node.log.sync_latency_counts.front() = 3;
  node.log.sync_latency_counts.back() = 1;
  node.groups[1].counts.write_stalls = 5;
  node.groups[1].counts.write_stalled = true;
  const Page page(MetricsPage::Render(RequestMetrics(), node));
  EXPECT_EQ(page.Value("flotilla_log_sync_duration_seconds_bucket", "le=\"5\""), 3);
  EXPECT_EQ(page.Value("flotilla_log_sync_duration_seconds_count"), 4);
  EXPECT_EQ(page.Value("flotilla_kv_write_stalls_total"), 5);
  EXPECT_EQ(page.Value("flotilla_kv_write_stalled_groups"), 1);
}

TEST(MetricsPage, AFreshNodeIsAValidPage) {
  const Page page(MetricsPage::Render(RequestMetrics(), NodeInfo()));
  EXPECT_EQ(page.Value("flotilla_node_id"), 0);
  EXPECT_EQ(page.Value("flotilla_requests_total", "method=\"Get\",result=\"ok\""), 0);
  EXPECT_GT(page.Value("process_cpu_seconds_total"), 0);
  EXPECT_GT(page.Value("process_resident_memory_bytes"), 1 << 20);
}

TEST(MetricsPage, TheProcessAndItsDiskAreShown) {
  const Page page(MetricsPage::Render(RequestMetrics(), NodeInfo(),
                                      {.directory = testing::TempDir(), .reserve_bytes = 1 << 20}));
  const double now = std::chrono::duration<double>(RealClock().WallNow()).count();
  EXPECT_LT(page.Value("process_start_time_seconds"), now + 2);
  EXPECT_GT(page.Value("process_start_time_seconds"), now - 3600);
  EXPECT_GT(page.Value("process_open_fds"), 2);
  EXPECT_LT(page.Value("process_open_fds"), page.Value("process_max_fds"));
  EXPECT_GT(page.Value("flotilla_disk_free_bytes"), 0);
  EXPECT_EQ(page.Value("flotilla_disk_reserve_bytes"), 1 << 20);
}

TEST(MetricsPage, HasWhatTheAlertsAskFor) {
  NodeInfo node = BusyNode();
  node.keyspaces.push_back({"default", std::nullopt});
  const Page page(MetricsPage::Render(RequestMetrics(), node, {.directory = "/"}));
  std::ifstream file("deploy/prometheus/alerts.yml");
  const std::string rules(std::istreambuf_iterator<char>(file), {});
  static const std::regex metric("flotilla_[a-z_]+");
  std::set<std::string> asked;
  for (std::sregex_iterator one(rules.begin(), rules.end(), metric), end; one != end; ++one) {
    asked.insert(one->str());
    EXPECT_TRUE(page.types().contains(one->str())) << one->str();
  }
  EXPECT_GE(asked.size(), 6u);
}

TEST(MetricsPage, TheAlertsHaveTheThresholdsOfTheHealthRules) {
  std::ifstream file("deploy/prometheus/alerts.yml");
  const std::string rules(std::istreambuf_iterator<char>(file), {});
  for (const std::string& condition :
       {fmt::format("flotilla_disk_free_bytes < {} * flotilla_disk_reserve_bytes\n",
                    health::kLowDiskReserves),
        fmt::format("rate(flotilla_log_syncs_total[5m]) > {}\n", health::kSlowSyncSeconds),
        fmt::format("- time() < {} * 86400\n", health::kCertificateWarningDays),
        fmt::format("> {} * flotilla_backup_period_seconds + {}\n", health::kStaleBackupPeriods,
                    health::kStaleBackupSlackSeconds)}) {
    EXPECT_NE(rules.find(condition), std::string::npos) << condition;
  }
}

TEST(MetricsPage, ABusyNodeIsAValidPage) {
  const Page page(MetricsPage::Render(RequestMetrics(), BusyNode()));
  EXPECT_EQ(page.Value("flotilla_node_id"), 3);
  EXPECT_EQ(page.Value("flotilla_log_segments"), 4);
  EXPECT_EQ(page.Value("flotilla_log_appended_bytes_total"), 1e12);
  EXPECT_EQ(page.Value("flotilla_log_sync_seconds_total"), 1.5);
  EXPECT_EQ(page.Value("flotilla_raft_leader", "group=\"1\""), 0);
  EXPECT_EQ(page.Value("flotilla_raft_leader", "group=\"2\""), 1);
  EXPECT_EQ(page.Value("flotilla_raft_term", "group=\"2\""), 7);
  EXPECT_EQ(page.Value("flotilla_raft_follower_lag_entries", "group=\"2\",follower=\"1\""), 9);
  EXPECT_EQ(page.Value("flotilla_raft_follower_lag_entries", "group=\"2\",follower=\"2\""), 8);
}

// A counter that falls counts as one that began anew.
TEST(MetricsPage, WhatAGroupHasCountedStaysWhenItLeaves) {
  LastingCounts lasting;
  NodeInfo node = BusyNode();
  const auto commands = [&] {
    const Page page(MetricsPage::Render(RequestMetrics(), node, {}, &lasting));
    return page.Value("flotilla_groups_applied_commands_total");
  };
  node.groups[0].counts.applied_commands = 50;
  node.groups[1].counts.applied_commands = 7;
  EXPECT_EQ(commands(), 57);
  const GroupInfo left = node.groups.back();
  node.groups.pop_back();
  EXPECT_EQ(commands(), 57);
  node.groups[0].counts.applied_commands = 51;
  EXPECT_EQ(commands(), 58);
  node.groups.push_back(left);
  node.groups[1].counts.applied_commands = 2;
  EXPECT_EQ(commands(), 60) << "its replica is another";
  node.groups[1].counts.applied_commands = 1;
  EXPECT_EQ(commands(), 60) << "an older answer";
}

TEST(MetricsPage, AThousandGroupsAreSummedAndNotListed) {
  NodeInfo node = BusyNode();
  const GroupInfo led = node.groups.back();
  node.groups.clear();
  for (std::uint64_t id = 1000; id > 0; --id) {
    GroupInfo& group = node.groups.emplace_back(id % 10 == 0 ? led : GroupInfo());
    group.group = GroupId(id);
    group.core.leader = NodeId(id == 5 ? 0 : 3);
    group.core.quiescent = id > 100;
    group.sizes.disk_bytes = 1000;
  }
  const std::string text = MetricsPage::Render(RequestMetrics(), node);
  const Page page(text);
  EXPECT_EQ(page.Value("flotilla_groups"), 1000);
  EXPECT_EQ(page.Value("flotilla_groups_led"), 100);
  EXPECT_EQ(page.Value("flotilla_groups_quiescent"), 900);
  EXPECT_EQ(page.Value("flotilla_groups_without_leader"), 1);
  EXPECT_EQ(page.Value("flotilla_groups_disk_bytes"), 1e6);
  EXPECT_EQ(page.Value("flotilla_groups_follower_lag_entries_max"), 9);
  EXPECT_EQ(page.Value("flotilla_raft_leader", "group=\"10\""), 1);
  EXPECT_LT(text.size(), 40'000u);
  EXPECT_EQ(text.find("group=\"17\""), std::string::npos);
}

TEST(MetricsPage, CachesAndPeerTrafficAreShown) {
  NodeInfo node;
  node.block_cache_used_bytes = 7;
  node.disk_read_jobs = 8;
  node.peers[NodeId(2)].sent_bytes = 4;
  node.peers[NodeId(3)].sent_bytes = 5;
  const Page page(MetricsPage::Render(RequestMetrics(), node));
  EXPECT_EQ(page.Value("flotilla_block_cache_used_bytes"), 7);
  EXPECT_EQ(page.Value("flotilla_disk_read_jobs_total"), 8);
  EXPECT_EQ(page.Value("flotilla_peer_sent_bytes_total"), 9);
}

TEST(MetricsPage, RequestsAreCountedByMethodAndResult) {
  RequestMetrics metrics;
  metrics.Count(Method::kPut, absl::OkStatus(), microseconds(300));
  metrics.Count(Method::kPut, Error(Reason::kNoQuorum, "x"), seconds(3));
  metrics.Count(Method::kScan, absl::OkStatus(), Duration(0));
  metrics.CountPipelined(5);
  const Page page(MetricsPage::Render(metrics, NodeInfo()));
  EXPECT_EQ(page.Value("flotilla_requests_total", "method=\"Put\",result=\"ok\""), 1);
  EXPECT_EQ(page.Value("flotilla_requests_total", "method=\"Put\",result=\"error\""), 1);
  EXPECT_EQ(page.Value("flotilla_requests_total", "method=\"Scan\",result=\"ok\""), 1);
  EXPECT_EQ(page.Value("flotilla_requests_total", "method=\"Get\",result=\"ok\""), 0);
  EXPECT_EQ(page.Value("flotilla_pipelined_requests_total"), 5);
}

TEST(MetricsPage, ErrorsAreCountedByTheirReason) {
  RequestMetrics metrics;
  metrics.Count(Method::kPut, Error(Reason::kOverloaded, "x"), microseconds(1));
  metrics.Count(std::nullopt, Error(Reason::kOverloaded, "x"), microseconds(1));
  metrics.Count(Method::kPut, absl::InternalError("of a library"), microseconds(1));
  const Page page(MetricsPage::Render(metrics, NodeInfo()));
  EXPECT_EQ(page.Value("flotilla_errors_total", "reason=\"OVERLOADED\""), 2);
  EXPECT_EQ(page.Value("flotilla_errors_total", "reason=\"INTERNAL\""), 1);
  EXPECT_EQ(page.Value("flotilla_errors_total", "reason=\"NO_QUORUM\""), 0);
  EXPECT_EQ(page.Value("flotilla_requests_total", "method=\"Put\",result=\"error\""), 2);
}

TEST(MetricsPage, CommitsOnStreamsAreRequests) {
  RequestMetrics metrics;
  FakeGateway gateway;
  FakeTransactions transactions;
  const StillClock clock;
  const auto session = std::make_shared<TransactSession>(
      TransactSession::Options(), &transactions, &gateway, &clock,
      [](OneShotTxn, MonoTime, const OneShotRunner::HasRoom&, OneShotRunner::Callback done) {
        done(Error(Reason::kDeadlineExceeded, "x"));
      },
      [](const v1::TransactResponse&) {});
  session->CountIn(&metrics);
  v1::TransactRequest batch;
  for (const std::uint64_t number : {1, 2}) {
    v1::TxnRequest& begin = *batch.add_requests();
    begin.set_transaction(number);
    begin.mutable_begin();
    v1::TxnRequest& commit = *batch.add_requests();
    commit.set_transaction(number);
    commit.mutable_commit();
  }
  batch.add_requests()->mutable_execute();
  v1::TxnRequest& stray = *batch.add_requests();
  stray.set_transaction(3);
  stray.mutable_get();
  session->OnRequests(batch);
  FakeTransactions::Answer<Timestamp>(transactions.commits, Timestamp(77));
  FakeTransactions::Answer<Timestamp>(transactions.commits, Error(Reason::kTxnConflict, "x"));
  const Page page(MetricsPage::Render(metrics, NodeInfo()));
  EXPECT_EQ(page.Value("flotilla_requests_total", "method=\"Commit\",result=\"ok\""), 1);
  EXPECT_EQ(page.Value("flotilla_requests_total", "method=\"Commit\",result=\"error\""), 1);
  EXPECT_EQ(page.Value("flotilla_requests_total", "method=\"Execute\",result=\"error\""), 1);
  EXPECT_EQ(page.Value("flotilla_errors_total", "reason=\"TXN_CONFLICT\""), 1);
  EXPECT_EQ(page.Value("flotilla_errors_total", "reason=\"DEADLINE_EXCEEDED\""), 1);
  EXPECT_EQ(page.Value("flotilla_errors_total", "reason=\"TXN_NOT_FOUND\""), 1);
}

TEST(AnswerTally, AddsUpWhatCameTogether) {
  RequestMetrics metrics;
  const StillClock clock;
  const MonoTime now = clock.Now();
  AnswerTally tally(&metrics, clock);
  for (int i = 0; i < 3; ++i) {
    tally.Add(Method::kGet, absl::OkStatus(), now - microseconds(200));
    tally.Add(Method::kPut, absl::OkStatus(), now - microseconds(300));
  }
  tally.Add(Method::kGet, absl::OkStatus(), now - seconds(1));
  tally.Add(Method::kGet, Error(Reason::kNoQuorum, "x"), now - seconds(3));
  tally.Finish();
  const Page page(MetricsPage::Render(metrics, NodeInfo()));
  EXPECT_EQ(page.Value("flotilla_requests_total", "method=\"Get\",result=\"ok\""), 4);
  EXPECT_EQ(page.Value("flotilla_requests_total", "method=\"Get\",result=\"error\""), 1);
  EXPECT_EQ(page.Value("flotilla_requests_total", "method=\"Put\",result=\"ok\""), 3);
  const auto bucket = [&](const std::string& bound) {
    return page.Value("flotilla_request_duration_seconds_bucket",
                      "method=\"Get\",le=\"" + bound + "\"");
  };
  EXPECT_EQ(bucket("0.0001"), 0);
  EXPECT_EQ(bucket("0.00025"), 3);
  EXPECT_EQ(bucket("2.5"), 4);
  EXPECT_EQ(bucket("+Inf"), 5);
  EXPECT_NEAR(page.Value("flotilla_request_duration_seconds_sum", "method=\"Get\""), 4.0006, 1e-9);
}

TEST(MetricsPage, HistogramsAreCumulativeAndEndWithAll) {
  RequestMetrics metrics;
  metrics.Count(Method::kGet, absl::OkStatus(), microseconds(100));  // a bound is within
  metrics.Count(Method::kGet, absl::OkStatus(), microseconds(101));
  metrics.Count(Method::kGet, absl::OkStatus(), seconds(2));
  metrics.Count(Method::kGet, absl::OkStatus(), seconds(60));
  const Page page(MetricsPage::Render(metrics, NodeInfo()));
  const auto bucket = [&](const std::string& bound) {
    return page.Value("flotilla_request_duration_seconds_bucket",
                      "method=\"Get\",le=\"" + bound + "\"");
  };
  EXPECT_EQ(bucket("0.0001"), 1);
  EXPECT_EQ(bucket("0.00025"), 2);
  EXPECT_EQ(bucket("0.5"), 2);
  EXPECT_EQ(bucket("2.5"), 3);
  EXPECT_EQ(bucket("+Inf"), 4);
  EXPECT_EQ(page.Value("flotilla_request_duration_seconds_count", "method=\"Get\""), 4);
  EXPECT_NEAR(page.Value("flotilla_request_duration_seconds_sum", "method=\"Get\""), 62.000201,
              1e-9);
}

TEST(MetricsPage, NamesFollowTheConventionsOfTheirTypes) {
  const Page page(MetricsPage::Render(RequestMetrics(), BusyNode()));
  for (const auto& [name, type] : page.types()) {
    EXPECT_EQ(name.ends_with("_total"), type == "counter") << name;
    EXPECT_TRUE(name.starts_with("flotilla_") || name.starts_with("process_")) << name;
    if (type == "histogram") EXPECT_TRUE(name.ends_with("_seconds")) << name;
  }
}

TEST(RequestTimer, CountsFromItsConstruction) {
  struct SteppedClock final : Clock {
    MonoTime Now() const override { return now; }
    microseconds WallNow() const override { return {}; }
    MonoTime now{seconds(5)};
  } clock;
  RequestMetrics metrics;
  const RequestTimer timer(&metrics, Method::kDelete, &clock);
  clock.now += seconds(2);
  timer.Done(absl::OkStatus());
  const Page page(MetricsPage::Render(metrics, NodeInfo()));
  EXPECT_EQ(page.Value("flotilla_request_duration_seconds_sum", "method=\"Delete\""), 2);
}

}  // namespace
}  // namespace flotilla
