#include <gtest/gtest.h>

#include <algorithm>
#include <map>

#include "base/real_executor.h"
#include "cmd/kvctl/output/histogram.h"
#include "tests/bench/report.h"
#include "tests/bench/workload.h"

namespace flotilla::bench {
namespace {

TEST(BenchHistogram, QuantilesAreWithinABucketsWidth) {
  kvctl::Histogram histogram;
  for (std::uint64_t micros = 1; micros <= 10'000; ++micros) histogram.Add(micros * 1000);
  EXPECT_EQ(histogram.Count(), 10'000u);
  EXPECT_NEAR(histogram.QuantileMicros(0.5), 5000, 5000 * 0.04);
  EXPECT_NEAR(histogram.QuantileMicros(0.99), 9900, 9900 * 0.04);
  EXPECT_NEAR(histogram.QuantileMicros(0), 1, 0.1);
  histogram.Clear();
  EXPECT_EQ(histogram.QuantileMicros(0.5), 0);
  histogram.Add(UINT64_MAX);
  EXPECT_GT(histogram.QuantileMicros(1), 0);
}

TEST(BenchReport, JsonHasTheAgreedFields) {
  const Row row{.system = "flotilla",
                .api = "batch",
                .op = "put",
                .outstanding = 256,
                .ops_per_s = 1234.56,
                .p50_us = 1,
                .p99_us = 2,
                .p999_us = 3,
                .server_cpu_us_per_op = 4.5,
                .cpu_us_per_op = {1.5, 3}};
  EXPECT_EQ(ToJson(row),
            R"({"system":"flotilla","api":"batch","op":"put","outstanding":256,"ops_per_s":1234.6,)"
            R"("p50_us":1.0,"p99_us":2.0,"p999_us":3.0,"server_cpu_us_per_op":4.50,)"
            R"("cpu_us_per_op":[1.50,3.00],"rate":0,"max_us":0.0,"ops_per_s_min":0.0})");
}

TEST(BenchReport, TableHasRatiosAgainstEtcd) {
  const std::vector<Row> rows = {
      {.system = "flotilla", .api = "batch", .op = "put", .outstanding = 1, .ops_per_s = 300},
      {.system = "etcd", .api = "unary", .op = "put", .outstanding = 1, .ops_per_s = 100}};
  EXPECT_NE(ToTable(rows).find("3.00x"), std::string::npos);
  EXPECT_NE(ToSvg(rows).find("</svg>"), std::string::npos);
}

TEST(BenchReport, OfSeveralRoundsTheMedianOfEachLoadCounts) {
  std::vector<Row> rows;
  for (const double rate : {30, 90, 10}) {
    rows.push_back({.system = "flotilla", .api = "batch", .op = "put", .ops_per_s = rate});
    rows.push_back({.system = "etcd", .api = "unary", .op = "put", .ops_per_s = 100 - rate});
  }
  const std::vector<Row> medians = MedianRows(rows);
  ASSERT_EQ(medians.size(), 2u);
  EXPECT_EQ(medians[0].ops_per_s, 30);
  EXPECT_EQ(medians[1].ops_per_s, 70);
}

TEST(BenchSystem, KeysAndValuesHaveTheAgreedSizes) {
  EXPECT_EQ(KeyOf(0).size(), 16u);
  EXPECT_EQ(KeyOf(99'999).size(), 16u);
  EXPECT_LT(KeyOf(99), KeyOf(100));
  EXPECT_EQ(ValueOf(5).size(), 256u);
}

TEST(BenchWorkload, YcsbHasItsSharesOfWritesAndUsesOnlyExistingKeys) {
  constexpr std::uint32_t kKeys = 1000;
  constexpr int kDraws = 20'000;
  for (const auto& [name, share] : std::map<std::string, double>{{"ycsb_a", 0.5},
                                                                 {"ycsb_b", 0.05},
                                                                 {"ycsb_c", 0},
                                                                 {"ycsb_d", 0.05},
                                                                 {"ycsb_e", 0.05},
                                                                 {"ycsb_f", 0.5}}) {
    Workload workload(name, kKeys, 1);
    Random random(1);
    std::uint32_t existing = kKeys;
    double writes = 0;
    for (int i = 0; i < kDraws; ++i) {
      const Operation next = workload.Next(random);
      if (next.kind == OpKind::kPut || next.then_put) ++writes;
      if (next.kind == OpKind::kPut && next.key == existing) ++existing;
      ASSERT_LE(next.key + std::max<std::uint64_t>(next.argument, 1), existing) << name;
    }
    EXPECT_NEAR(writes / kDraws, share, 0.01) << name;
    EXPECT_EQ(existing > kKeys, name == "ycsb_d" || name == "ycsb_e") << name;
  }
}

TEST(BenchWorkload, TheHottestZipfKeyGetsItsShare) {
  Random random(1);
  std::vector<int> draws(100'000);
  for (int i = 0; i < 100'000; ++i) ++draws[Zipf(100'000).Draw(random)];
  EXPECT_NEAR(*std::ranges::max_element(draws), 3800, 300);
}

// Completes each operation 50 ms after its start.
class SlowSystem final : public System {
 public:
  explicit SlowSystem(Executor& executor) : strand_(executor.NewStrand("slow")) {}
  std::string_view name() const override { return "slow"; }
  std::string_view api() const override { return "unary"; }
  void Start(OpKind, std::uint32_t, std::uint64_t, Completion* completion) override {
    strand_->After(std::chrono::milliseconds(50), [completion] { completion->Done(true, 1); });
  }

 private:
  const std::unique_ptr<Strand> strand_;
};

TEST(BenchLoad, AnOpenLoopKeepsItsRateWhateverTheLatency) {
  RealExecutor executor(1);
  SlowSystem system(executor);
  const LoadOptions options{.op = "put",
                            .outstanding = 1000,
                            .rate = 500,
                            .duration = std::chrono::seconds(1),
                            .server_pids = {}};
  const StatusOr<Row> row = RunLoad(system, options, executor, RealClock());
  executor.Stop();
  ASSERT_EQ(row.status(), absl::OkStatus());
  EXPECT_NEAR(row->ops_per_s, 500, 150);
  EXPECT_GT(row->p50_us, 48'000);
}

TEST(BenchCpu, OwnProcessHasUsedSome) {
  volatile std::uint64_t sink = 0;
  for (std::uint64_t i = 0; i < 50'000'000; ++i) sink = sink + i;
  EXPECT_GT(CpuMicros({getpid()}), 0);
  EXPECT_EQ(CpuMicros({}), 0);
}

}  // namespace
}  // namespace flotilla::bench
