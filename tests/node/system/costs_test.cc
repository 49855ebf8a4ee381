// What each main kind of request costs, in counts that do not depend on the machine. The bounds are
// what the code needs today: lower one when a change has earned it.

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <functional>
#include <string>
#include <vector>

#include "tests/node/system/transacting.h"

namespace flotilla {
namespace {

struct Cost {
  double round_trips = 0;
  // Over all nodes, until shortly after the response. Cleanups that come later are left out.
  double messages = 0;
  double syncs = 0;
  double bytes_read = 0;
};

class Costs : public Transacting {
 protected:
  static constexpr Duration kRoundTrip = std::chrono::milliseconds(40);
  static constexpr int kRows = 12'000;
  static constexpr double kBlock = 5 << 10;

  // The rows are in the first of two shards, and exceed the block cache threefold.
  void SetUp() override {
    MakeTwoShards();
    Random random(1);
    for (int first = 0; first < kRows; first += 200) {
      std::vector<std::pair<std::string, std::string>> rows;
      for (int i = first; i < first + 200; ++i) {
        std::string& value = rows.emplace_back(KeyOf(i), "").second;
        while (value.size() < 256) value += static_cast<char>(random.Next());
      }
      ASSERT_TRUE(Ask(0, Puts(keyspace_, rows)).status.ok());
    }
    Lead(kDirectoryGroup, kLeader);
    Lead(Ask(0, Puts(keyspace_, {{"a", ""}})).origin.group, kLeader);
    Lead(Ask(0, Puts(keyspace_, {{"z", ""}})).origin.group, kOther);
    world_.RunFor(std::chrono::seconds(30));
    world_.network().SetObserver([this](const auto&...) { ++total_.messages; });
    for (int node = 0; node < 3; ++node) {
      world_.cluster().disk(node).SetCallHook([this](const sim::DiskCall& call) {
        total_.syncs += call.operation == sim::DiskOperation::kSync ? 1 : 0;
        if (call.operation == sim::DiskOperation::kRead)
          total_.bytes_read += static_cast<double>(call.bytes);
        return rocksdb::IOStatus::OK();
      });
    }
  }
  void TearDown() override {
    world_.network().SetObserver(nullptr);
    for (int node = 0; node < 3; ++node) world_.cluster().disk(node).SetCallHook(nullptr);
  }

  static std::string KeyOf(int number) { return fmt::format("k{:06}", number); }
  // Far from the previous ones, so that it is not cached.
  std::string NextKey() { return KeyOf(row_ = (row_ + 4'999) % (kRows - 100)); }
  void Lead(GroupId group, int node) {
    world_.node(node).TransferLeadership(group, world_.IdentityOf(node), Soon(), [](auto) {});
    ASSERT_TRUE(world_.Await([&] { return world_.node(node).Leads(group); }));
  }
  void Run(int node, GatewayCall call) { ASSERT_TRUE(Ask(node, std::move(call)).status.ok()); }

  std::vector<Cost> Repeat(Duration round_trip, const std::function<void()>& request) {
    world_.network().SetWeather({.latency_min = round_trip / 2, .latency_max = round_trip / 2});
    world_.RunFor(4 * kRoundTrip);
    std::vector<Cost> all;
    for (int i = 0; i < 15; ++i) {
      total_ = {};
      const MonoTime begun = world_.loop().now();
      request();
      total_.round_trips = static_cast<double>((world_.loop().now() - begun) / round_trip);
      world_.RunFor(10 * round_trip);
      all.push_back(total_);
    }
    return all;
  }
  // On a quick network, the medians leave out heartbeats and other periodic work. On a slow one,
  // the disks' time does not count.
  void Expect(const std::string& name, const Cost& bound, const std::function<void()>& request) {
    std::vector<Cost> all = Repeat(std::chrono::microseconds(100), request);
    const std::vector<Cost> distant = Repeat(kRoundTrip, request);
    for (std::size_t i = 0; i < all.size(); ++i) all[i].round_trips = distant[i].round_trips;
    const auto median = [&](double Cost::* field) {
      std::ranges::sort(all, {}, field);
      return all[all.size() / 2].*field;
    };
    fmt::print("{}: {} round trips, {} messages, {} syncs, {} bytes read\n", name,
               median(&Cost::round_trips), median(&Cost::messages), median(&Cost::syncs),
               median(&Cost::bytes_read));
    EXPECT_LE(median(&Cost::round_trips), bound.round_trips) << name;
    EXPECT_LE(median(&Cost::messages), bound.messages) << name;
    EXPECT_LE(median(&Cost::syncs), bound.syncs) << name;
    EXPECT_LE(median(&Cost::bytes_read), bound.bytes_read) << name;
  }

  // The first leads the directory and the rows' shard, and the second leads the other shard.
  static constexpr int kLeader = 0;
  static constexpr int kOther = 1;
  Cost total_;
  int row_ = 0;
};

TEST_F(Costs, OfReads) {
  const auto get = [&](kv::Consistency level) {
    return GetCall{.keyspace = keyspace_, .consistency = level, .key = NextKey()};
  };
  Expect("get", {1, 2, 0, kBlock}, [&] { Run(kLeader, get(kv::Consistency::kLinearizable)); });
  Expect("forwarded get", {1, 2, 0, kBlock},
         [&] { Run(kOther, get(kv::Consistency::kLinearizable)); });
  Expect("eventual get", {0, 0, 0, kBlock}, [&] { Run(kOther, get(kv::Consistency::kEventual)); });
  Expect("get of a missing key", {1, 2, 0, 0},
         [&] { Run(kLeader, GetCall{.keyspace = keyspace_, .key = NextKey() + "x"}); });
  Expect("scan of 100 rows", {1, 2, 0, 7 * kBlock}, [&] {
    Run(kLeader,
        ScanCall{.request = {.keyspace = keyspace_, .start = NextKey(), .end = KeyOf(row_ + 100)}});
  });
}

TEST_F(Costs, OfWrites) {
  Expect("put", {2, 6, 3, 0}, [&] { Run(kLeader, Puts(keyspace_, {{NextKey(), "v"}})); });
  Expect("forwarded put", {3, 10, 3, 0}, [&] { Run(kOther, Puts(keyspace_, {{NextKey(), "v"}})); });
  Expect("256 puts at once", {2, 6, 3, 0}, [&] {
    std::vector<NodeWorld::Answer> puts;
    puts.reserve(256);
    for (int i = 0; i < 256; ++i)
      puts.push_back(world_.Begin(kLeader, Puts(keyspace_, {{"a", ""}})));
    for (const NodeWorld::Answer& put : puts) ASSERT_TRUE(world_.Wait(put).status.ok());
  });
  Expect("batch in two shards", {4, 18, 3, 0},
         [&] { Run(kLeader, Puts(keyspace_, {{NextKey(), "v"}, {"z" + NextKey(), "v"}})); });
}

TEST_F(Costs, OfTransactions) {
  Expect("read and write in one shard", {3, 10, 3, kBlock}, [&] {
    const Txn txn = Begin(kLeader);
    const std::string key = NextKey();
    Put(txn, key, Get(txn, key));
    ASSERT_TRUE(Commit(txn).ok());
  });
  Expect("writes in two shards", {3, 16, 3, 0}, [&] {
    const Txn txn = Begin(kLeader);
    Put(txn, NextKey(), "v");
    Put(txn, "z" + NextKey(), "v");
    ASSERT_TRUE(Commit(txn).ok());
  });
}

}  // namespace
}  // namespace flotilla
