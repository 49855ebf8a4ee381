// A simulated cluster lives through the years for which its revisions last.
#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>

#include "base/revisions.h"
#include "server/etcd/api/errors.h"
#include "tests/node/faults/tenant_world.h"

namespace flotilla {
namespace {

class Years : public TenantWorld {
 protected:
  // Returns how long a key with a lease of 5 s lives, by the event of its deletion.
  Duration LifetimeOfLeasedKey() {
    const MonoTime begun = world_.loop().now();
    etcdserverpb::LeaseGrantRequest grant;
    grant.set_ttl(5);
    etcdserverpb::PutRequest put;
    put.set_key("k");
    put.set_lease(Ask<etcdserverpb::LeaseGrantResponse>("red", "lease/grant", grant).value().id());
    EXPECT_EQ(Ask<etcdserverpb::PutResponse>("red", "kv/put", put).status(), Status());
    const auto event = Next<etcdserverpb::WatchResponse>(Watch("red"));
    EXPECT_TRUE(event.ok() && event->events(0).type() == mvccpb::Event::DELETE) << event.status();
    return world_.loop().now() - begun;
  }

  void Restart() {
    for (int node = 0; node < 3; ++node) world_.cluster().Crash(node);
    StartNodes();
  }
};

TEST_F(Years, RevisionsLeasesAndCompactionWorkForSeventeenYears) {
  constexpr std::chrono::hours kOneYear(24 * 365);
  constexpr auto kRevisionsPerYear =
      static_cast<std::int64_t>(kOneYear / std::chrono::milliseconds(1) * kRevisionsPerMs);
  const std::int64_t first = Put("red", "old").value();
  std::int64_t previous = first;
  for (int year = 1; year <= 17; ++year) {
    SCOPED_TRACE(year);
    for (int node = 0; node < 3; ++node) world_.cluster().SetWallOffset(node, year * kOneYear);
    if (year % 2 == 0) Restart();
    // The oracle asks the voters about a jump at most once a minute.
    world_.RunFor(std::chrono::seconds(61));
    const Duration lifetime = LifetimeOfLeasedKey();
    EXPECT_GE(lifetime, std::chrono::seconds(5));
    EXPECT_LE(lifetime, std::chrono::seconds(7));

    const std::int64_t revision = Put("red", "new").value();
    EXPECT_GT(revision, first + year * kRevisionsPerYear);
    EXPECT_LT(revision, std::int64_t{1} << 53);
    const auto listed = List("red", "new", revision).value();
    ASSERT_EQ(listed.count(), 2);
    EXPECT_EQ(listed.kvs(0).version(), year);
    EXPECT_EQ(listed.kvs(1).mod_revision(), first);

    etcdserverpb::CompactionRequest compact;
    compact.set_revision(revision);
    ASSERT_EQ(Ask<etcdserverpb::CompactionResponse>("red", "kv/compaction", compact).status(),
              Status());
    EXPECT_EQ(List("red", "new", std::exchange(previous, revision)).status(),
              ErrorOf(etcd::Failure::kCompacted));
  }
}

}  // namespace
}  // namespace flotilla
