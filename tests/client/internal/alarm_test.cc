#include "client/internal/transport/alarm.h"

#include <gtest/gtest.h>

#include <chrono>
#include <memory>
#include <vector>

#include "tests/client/fake_world.h"

namespace flotilla::client {
namespace {

class AlarmTest : public testing::Test {
 protected:
  struct Recorder final : Alarm::Listener {
    explicit Recorder(AlarmTest* owner) : test(owner) {}
    void OnAlarm(MonoTime set_for) override {
      if (test->alarm.Acknowledge(set_for)) test->rang.push_back(test->world.clock.now);
    }
    AlarmTest* const test;
  };

  MonoTime At(int seconds) const { return start + std::chrono::seconds(seconds); }

  FakeWorld world;
  const MonoTime start = world.clock.now;
  std::shared_ptr<Recorder> recorder = std::make_shared<Recorder>(this);
  Alarm alarm{world.executor.NewStrand("alarm"), [this] { return recorder; }};
  std::vector<MonoTime> rang;
};

TEST_F(AlarmTest, RingsOnceAtTheEarliestTimeAndCanBeSetAgain) {
  for (const int seconds : {5, 2, 3}) alarm.RingBy(At(seconds), start);
  world.executor.Advance(std::chrono::seconds(10));
  alarm.RingBy(At(12), world.clock.now);
  world.executor.Advance(std::chrono::seconds(10));
  EXPECT_EQ(rang, (std::vector{At(2), At(12)}));
}

TEST_F(AlarmTest, DoesNotKeepItsListenerAlive) {
  alarm.RingBy(At(1), start);
  recorder.reset();
  world.executor.Advance(std::chrono::seconds(10));
  EXPECT_TRUE(rang.empty());
}

}  // namespace
}  // namespace flotilla::client
