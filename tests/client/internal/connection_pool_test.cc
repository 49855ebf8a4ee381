#include "client/internal/transport/connection_pool.h"

#include <gtest/gtest.h>

#include <chrono>
#include <memory>
#include <string>

#include "tests/client/fake_world.h"

namespace flotilla::client {
namespace {

// Nothing listens: the test passes the events to the pool.
class ConnectionPoolTest : public testing::Test {
 protected:
  // Opens a connection, which `backlog` must justify, and brings it up.
  std::shared_ptr<PooledConnection> Connect(std::size_t backlog = 1) {
    EXPECT_EQ(pool.Acquire(address, backlog, now), nullptr);
    auto connection = std::static_pointer_cast<PooledConnection>(world.last().observer());
    pool.OnConnected(*connection, now);
    return connection;
  }
  ConnectionPool::Timeouts CheckAfter(Duration time, bool has_alternative = true) {
    now += time;
    return pool.CheckTimeouts(now, [&](const std::string&) { return has_alternative; });
  }

  const std::string address = "a:1";
  const ClientOptions options;
  const std::size_t full_batch = options.batch_requests_max;
  FakeWorld world;
  MonoTime now = world.clock.now;
  Alarm alarm{world.executor.NewStrand("alarm"), [] { return std::weak_ptr<Alarm::Listener>(); }};
  ConnectionPool pool{&options, &world.connector, &alarm,
                      [] { return std::weak_ptr<PooledConnection::Listener>(); }};
};

TEST_F(ConnectionPoolTest, OpensAnotherConnectionOnlyForAFullBatchAndUpToTheLimit) {
  const auto first = Connect();
  EXPECT_EQ(pool.Acquire(address, 1, now), first);
  pool.BeginBatch(*first, 1, 10, now);
  EXPECT_EQ(pool.Acquire(address, full_batch - 1, now), nullptr);
  EXPECT_EQ(world.connector.connections.size(), 1u);

  const auto second = Connect(full_batch);
  EXPECT_EQ(pool.Acquire(address, 1, now), nullptr);
  EXPECT_EQ(pool.Acquire(address, full_batch, now), second);
  pool.BeginBatch(*second, 2, 10, now);
  EXPECT_EQ(pool.Acquire(address, full_batch, now), nullptr);
  EXPECT_EQ(world.connector.connections.size(), options.max_pool_size);

  EXPECT_EQ(pool.InFlightTo(address), 3u);
  pool.EndRequest(*first, 10);
  EXPECT_EQ(pool.in_flight(), 2u);
  EXPECT_EQ(pool.InFlightTo("b:1"), 0u);
}

TEST_F(ConnectionPoolTest, AConnectionThatDoesNotComeUpExpiresAndIsReplaced) {
  EXPECT_FALSE(pool.EnsureConnection(address, now));
  EXPECT_TRUE(CheckAfter(options.connection_timeout / 2).expired.empty());
  const auto timeouts = CheckAfter(options.connection_timeout / 2);
  ASSERT_EQ(timeouts.expired.size(), 1u);
  EXPECT_EQ(ReasonOf(timeouts.expired[0].error), Reason::kUnreachable);
  pool.Remove(*timeouts.expired[0].connection);
  Connect();
  EXPECT_TRUE(pool.EnsureConnection(address, now));
  EXPECT_EQ(world.connector.connections.size(), 2u);
}

TEST_F(ConnectionPoolTest, OnlySpareConnectionsExpireWhenIdle) {
  const auto first = Connect();
  first->sending = true;
  const auto second = Connect(full_batch);
  const auto timeouts = CheckAfter(options.idle_timeout);
  ASSERT_EQ(timeouts.expired.size(), 1u);
  EXPECT_EQ(timeouts.expired[0].connection, second);
  EXPECT_TRUE(timeouts.expired[0].error.ok());
}

TEST_F(ConnectionPoolTest, AStalledConnectionExpiresOnceNoThreadIsSending) {
  const auto connection = Connect();
  pool.BeginBatch(*connection, 1, 0, now);
  EXPECT_TRUE(CheckAfter(options.stall_timeout).expired.empty());
  --connection->senders;
  const auto timeouts = CheckAfter(Duration(0));
  ASSERT_EQ(timeouts.expired.size(), 1u);
  EXPECT_EQ(ReasonOf(timeouts.expired[0].error), Reason::kUnreachable);
}

TEST_F(ConnectionPoolTest, TheLastNodeIsProbedBeforeItIsGivenUp) {
  const auto connection = Connect();
  pool.BeginBatch(*connection, 1, 0, now);
  connection->senders = 0;
  connection->sending = false;
  const auto timeouts = CheckAfter(options.stall_timeout, /*has_alternative=*/false);
  EXPECT_TRUE(timeouts.expired.empty());
  EXPECT_TRUE(timeouts.needs_alternative);
  EXPECT_EQ(pool.BeginProbes(), ConnectionPool::Connections{connection});
  connection->senders = 0;

  pool.OnHeard(*connection, now);
  EXPECT_FALSE(CheckAfter(Duration(0), /*has_alternative=*/false).needs_alternative);
  EXPECT_TRUE(CheckAfter(7 * options.stall_timeout, /*has_alternative=*/false).expired.empty());
  EXPECT_EQ(CheckAfter(options.stall_timeout, /*has_alternative=*/false).expired.size(), 1u);
}

TEST_F(ConnectionPoolTest, CloseAllClosesAndReleasesTheStreams) {
  const auto connection = Connect();
  pool.CloseAll();
  EXPECT_TRUE(world.last().close_asked);
  EXPECT_EQ(connection->stream, nullptr);
  EXPECT_EQ(connection->state, PooledConnection::State::kDown);
}

}  // namespace
}  // namespace flotilla::client
