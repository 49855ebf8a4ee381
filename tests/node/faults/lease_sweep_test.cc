// The attachment rows of a lease whose keys transactions attach: their number has no limit, but
// stale ones do not pile up.

#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "shard/wire/lease_rows.h"
#include "tests/node/system/shards.h"

namespace flotilla {
namespace {

class LeaseSweep : public Shards {
 protected:
  LeaseSweep() : Shards(1) {
    const auto grant = [&](auto done) {
      world_.node(0).leases().Grant({.ttl = std::chrono::hours(1)}, Deadline(), done);
    };
    lease_ = Await<StatusOr<LeaseInfo>>(grant).value().id;
  }

  MonoTime Deadline() { return world_.loop().now() + std::chrono::seconds(10); }
  template <class Result, class Start>
  Result Await(Start start) {
    auto result = std::make_shared<std::optional<Result>>();
    start([result](Result given) { *result = std::move(given); });
    EXPECT_TRUE(world_.Await([&] { return result->has_value(); }, std::chrono::seconds(20)));
    return result->value_or(Result(absl::UnknownError("no response")));
  }

  // New keys with this prefix. With `one_bucket`, few of them fill a bucket.
  std::vector<std::string> NewKeys(const std::string& prefix, std::size_t count, bool one_bucket) {
    std::vector<std::string> keys;
    while (keys.size() < count) {
      std::string key = prefix + std::to_string(next_key_++);
      if (!one_bucket || AttachmentBucketOf(key) == 0) keys.push_back(std::move(key));
    }
    return keys;
  }
  // One transaction.
  Status Attach(const std::vector<std::string>& keys) {
    std::vector<TxnMutation> puts;
    for (const std::string& key : keys) {
      puts.push_back({.keyspace = kv::kDefaultKeyspace, .key = key, .value = "v", .lease = lease_});
    }
    const auto txn = Await<StatusOr<std::shared_ptr<Transaction>>>(
        [&](auto done) { world_.node(0).transactions().Begin({}, Deadline(), done); });
    RETURN_IF_ERROR(txn.status());
    RETURN_IF_ERROR(Await<Status>([&](auto done) { (*txn)->Write(puts, Deadline(), done); }));
    return Await<StatusOr<Timestamp>>([&](auto done) { (*txn)->Commit(Deadline(), done); })
        .status();
  }
  // Attaches keys, and deletes them, which leaves their rows stale.
  Status Churn(std::size_t count, bool one_bucket) {
    const std::vector<std::string> keys = NewKeys("passing", count, one_bucket);
    RETURN_IF_ERROR(Attach(keys));
    kv::CommandView clear;
    for (const std::string& key : keys) {
      clear.ops.push_back({.kind = kv::WriteKind::kDelete, .key = key});
    }
    return Ask(0, WriteCall{Bytes(kv::EncodeCommand(clear))}).status;
  }

  std::size_t Count(kv::ScanRequest request) {
    for (std::size_t rows = 0;;) {
      const auto page = std::get<kv::ScanPage>(Ask(0, ScanCall{.request = request}).result);
      rows += page.rows.size();
      if (!page.more) return rows;
      request.start = page.resume_key;
    }
  }
  std::size_t CountRows() {
    return Count({.keyspace = world_.node(0).DirectoryView()->FindKeyspace("@leases")->id,
                  .start = AttachmentBucketStart(lease_, 0),
                  .end = AttachmentBucketStart(lease_, kAttachmentBuckets)});
  }
  // The lease has exactly these many keys, and takes them with it.
  void ExpectToEndWith(std::size_t keys) {
    EXPECT_EQ(Count({}), keys);
    const Status revoked = Await<Status>(
        [&](auto done) { world_.node(0).leases().Revoke(lease_, {Deadline()}, done); });
    EXPECT_TRUE(revoked.ok()) << revoked;
    EXPECT_EQ(Count({}), 0U);
    EXPECT_EQ(CountRows(), 0U);
  }

  LeaseId lease_;
  std::uint64_t next_key_ = 0;
};

TEST_F(LeaseSweep, ALeaseHoldsMoreThanTwentyThousandKeys) {
  for (int i = 0; i < 3; ++i) ASSERT_EQ(Attach(NewKeys("kept", 7'000, false)), Status());
  EXPECT_EQ(CountRows(), 21'000U);
  ExpectToEndWith(21'000);
}

// One of the two waits for the other's deletions, for longer than its timeout.
TEST_F(LeaseSweep, ConcurrentRevocationsOfALargeLeaseOutlastTheirTimeout) {
  for (int i = 0; i < 41; ++i) {
    const std::vector<std::string> keys = NewKeys("kept", 1'000, false);
    kv::CommandView puts;
    for (const std::string& key : keys) puts.ops.push_back({.key = key});
    WriteCall write{Bytes(kv::EncodeCommand(puts))};
    write.guards = std::make_shared<const WriteGuards>(
        WriteGuards{.leases = std::vector<LeaseId>(keys.size(), lease_)});
    ASSERT_EQ(Ask(0, write).status, Status());
  }
  const auto results = std::make_shared<std::vector<Status>>();
  for (int i = 0; i < 2; ++i) {
    world_.node(0).leases().Revoke(
        lease_, {world_.loop().now() + std::chrono::milliseconds(900)},
        [results](Status status) { results->push_back(std::move(status)); });
  }
  ASSERT_TRUE(world_.Await([&] { return results->size() == 2; }, std::chrono::seconds(20)));
  EXPECT_EQ(*results, std::vector<Status>(2));
  EXPECT_EQ(Count({}), 0U);
}

TEST_F(LeaseSweep, TheCheckOfALargeLeasesKeysDoesNotUseUpTheTimeout) {
  ASSERT_EQ(Attach(NewKeys("kept", 10'000, false)), Status());
  LeaseCaller caller{world_.loop().now() + std::chrono::seconds(1)};
  caller.may_delete = [this](std::string_view, std::string_view) {
    world_.loop().Charge(std::chrono::microseconds(110));
    return Status();
  };
  EXPECT_EQ(Await<Status>([&](auto done) { world_.node(0).leases().Revoke(lease_, caller, done); }),
            Status());
  EXPECT_EQ(Count({}), 0U);
}

// The live rows come first in the bucket, so a sweep has to read past all of them.
TEST_F(LeaseSweep, SmallCommitsKeepStaleRowsInProportionToLiveOnes) {
  ASSERT_EQ(Attach(NewKeys("kept", 200, /*one_bucket=*/true)), Status());
  for (int i = 0; i < 2'000; ++i) ASSERT_EQ(Churn(4, /*one_bucket=*/true), Status());
  EXPECT_LT(CountRows(), 3'000U);
  ExpectToEndWith(200);
}

TEST_F(LeaseSweep, LargeCommitsRemoveAsManyRowsAsTheyAdd) {
  ASSERT_EQ(Attach(NewKeys("kept", 200, /*one_bucket=*/true)), Status());
  for (int i = 0; i < 8; ++i) ASSERT_EQ(Churn(8'000, /*one_bucket=*/true), Status());
  EXPECT_LT(CountRows(), 20'000U);
  ExpectToEndWith(200);
}

// The bucket is as large as those of a lease with two million keys.
TEST_F(LeaseSweep, StaleRowsBehindVeryManyLiveOnesAreSwept) {
  for (int i = 0; i < 5; ++i)
    ASSERT_EQ(Attach(NewKeys("kept", 6'600, /*one_bucket=*/true)), Status());
  for (int i = 0; i < 40; ++i) ASSERT_EQ(Churn(1'000, /*one_bucket=*/true), Status());
  EXPECT_LT(CountRows(), 33'000U + 25'000U);
}

TEST_F(LeaseSweep, ABatchThatDeletesARangeAttachesKeysToALargeLease) {
  const std::vector<std::string> keys = NewKeys("kept", kv::kLeasedKeysPerGroupMax + 1, false);
  kv::CommandView batch{.ops = {{.kind = kv::WriteKind::kDeleteRange, .key = "a", .end = "b"}}};
  WriteGuards guards{.leases = {LeaseId()}};
  for (const std::string& key : keys) {
    batch.ops.push_back({.key = key});
    guards.leases.push_back(lease_);
  }
  WriteCall write{Bytes(kv::EncodeCommand(batch))};
  write.guards = std::make_shared<const WriteGuards>(std::move(guards));
  EXPECT_EQ(Ask(0, write).status, Status());
  EXPECT_EQ(Count({}), keys.size());
}

TEST_F(LeaseSweep, EveryBucketIsSwept) {
  for (int i = 0; i < 400; ++i) ASSERT_EQ(Churn(128, /*one_bucket=*/false), Status());
  EXPECT_LT(CountRows(), 20'000U);
  ExpectToEndWith(0);
}

}  // namespace
}  // namespace flotilla
