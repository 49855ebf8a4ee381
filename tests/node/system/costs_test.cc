// What each main kind of request costs, in counts that do not depend on the machine. The bounds are
// what the code needs today: lower one when a change has earned it.

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <functional>
#include <string>
#include <vector>

#include "etcd/server.pb.h"
#include "tests/node/system/transacting.h"
#include "tests/sim/loads/etcd_client.h"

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
  // On a quick network, the medians leave out periodic work. Heartbeats overlap up to half of the
  // requests, so messages use the lower quartile. On a slow one, the disks' time does not count.
  void Expect(const std::string& name, const Cost& bound, const std::function<void()>& request) {
    std::vector<Cost> all = Repeat(std::chrono::microseconds(100), request);
    const std::vector<Cost> distant = Repeat(kRoundTrip, request);
    for (std::size_t i = 0; i < all.size(); ++i) all[i].round_trips = distant[i].round_trips;
    const auto median = [&](double Cost::* field) {
      std::ranges::sort(all, {}, field);
      return all[all.size() / 2].*field;
    };
    std::ranges::sort(all, {}, &Cost::messages);
    const double messages = all[all.size() / 4].messages;
    fmt::print("{}: {} round trips, {} messages, {} syncs, {} bytes read\n", name,
               median(&Cost::round_trips), messages, median(&Cost::syncs),
               median(&Cost::bytes_read));
    EXPECT_LE(median(&Cost::round_trips), bound.round_trips) << name;
    EXPECT_LE(messages, bound.messages) << name;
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
  Expect("forwarded put", {3, 8, 3, 0}, [&] { Run(kOther, Puts(keyspace_, {{NextKey(), "v"}})); });
  Expect("256 puts at once", {2, 6, 3, 0}, [&] {
    std::vector<NodeWorld::Answer> puts;
    puts.reserve(256);
    for (int i = 0; i < 256; ++i)
      puts.push_back(world_.Begin(kLeader, Puts(keyspace_, {{"a", ""}})));
    for (const NodeWorld::Answer& put : puts) ASSERT_TRUE(world_.Wait(put).status.ok());
  });
  Expect("batch in two shards", {4, 16, 3, 0},
         [&] { Run(kLeader, Puts(keyspace_, {{NextKey(), "v"}, {"z" + NextKey(), "v"}})); });
}

TEST_F(Costs, OfTransactions) {
  Expect("read and write in one shard", {3, 8, 3, kBlock}, [&] {
    const Txn txn = Begin(kLeader);
    const std::string key = NextKey();
    Put(txn, key, Get(txn, key));
    ASSERT_TRUE(Commit(txn).ok());
  });
  Expect("writes in two shards", {3, 12, 3, 0}, [&] {
    const Txn txn = Begin(kLeader);
    Put(txn, NextKey(), "v");
    Put(txn, "z" + NextKey(), "v");
    ASSERT_TRUE(Commit(txn).ok());
  });
}

// The requests of a Kubernetes API server. One node leads all groups, as in etcd.
class EtcdCosts : public Costs {
 protected:
  void SetUp() override {
    Costs::SetUp();
    Call<etcdserverpb::LeaseGrantRequest>(kLeader, "lease/grant", "ID: 7 TTL: 3600");
    for (int row = 0; row < 100; ++row)
      Call<etcdserverpb::PutRequest>(kLeader, "kv/put", fmt::format("key: '{}'", KeyOf(row)));
    const std::shared_ptr<const DirectoryImage> image = world_.node(kLeader).DirectoryView();
    for (const auto& [group, shard] : image->shards()) Lead(group, kLeader);
    world_.RunFor(std::chrono::seconds(30));
  }

  template <class Request>
  void Call(int node, std::string_view path, const std::string& text) {
    Request request;
    ASSERT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &request)) << text;
    const auto call = sim::EtcdCall::Start(world_.cluster(), node, path, &request);
    ASSERT_TRUE(world_.Await([&] { return call->end().has_value(); }));
    ASSERT_TRUE(call->end()->ok()) << *call->end();
  }
  void ExpectRange(const std::string& name, const Cost& bound, int node, const std::string& text) {
    Expect(name, bound, [&] { Call<etcdserverpb::RangeRequest>(node, "kv/range", text); });
  }
  // Creates a key unless it exists.
  void Create(const std::string& put_fields) {
    Call<etcdserverpb::TxnRequest>(
        kLeader, "kv/txn",
        fmt::format("compare {{ key: 'n{0}' target: MOD mod_revision: 0 }} "
                    "success {{ request_put {{ key: 'n{0}' {1} }} }}",
                    ++row_, put_fields));
  }
};

TEST_F(EtcdCosts, OfReads) {
  ExpectRange("get", {2, 4, 0, 0}, kLeader, "key: 'k000001'");
  ExpectRange("forwarded get", {2, 4, 0, 0}, kOther, "key: 'k000001'");
  ExpectRange("serializable get", {2, 4, 0, 0}, kOther, "key: 'k000001' serializable: true");
  ExpectRange("page", {2, 4, 0, 0}, kLeader, "key: 'k' range_end: 'l' limit: 50");
  ExpectRange("count", {2, 4, 0, 0}, kLeader, "key: 'k' range_end: 'l' count_only: true");
}

TEST_F(EtcdCosts, OfWrites) {
  Expect("put", {2, 6, 3, 0},
         [&] { Call<etcdserverpb::PutRequest>(kLeader, "kv/put", "key: 'a'"); });
  Expect("creation", {2, 6, 3, 0}, [&] { Create(""); });
  Expect("leased creation", {2, 6, 3, 0}, [&] { Create("lease: 7"); });
  Expect("deletion", {2, 6, 3, 0}, [&] {
    Call<etcdserverpb::DeleteRangeRequest>(kLeader, "kv/deleterange",
                                           fmt::format("key: 'n{}' prev_kv: true", row_--));
  });
}

}  // namespace
}  // namespace flotilla
