#include "server/memory/memory_queue.h"

#include <gtest/gtest.h>

#include <memory>

namespace flotilla {
namespace {

TEST(MemoryQueue, UnderPressureOnlyTheOldestClaimGrows) {
  bool pressure = false;
  const auto queue = std::make_shared<MemoryQueue>(800, [&] { return pressure; });
  MemoryQueue::Claim oldest(queue, {}), younger(queue, {});
  ASSERT_TRUE(younger.TryGrow(400, {}));
  pressure = true;
  EXPECT_FALSE(younger.TryGrow(401, {}));
  EXPECT_TRUE(oldest.TryGrow(200, {}));
  oldest.BeginSending(200, {});
  EXPECT_FALSE(younger.TryGrow(401, {}));
  oldest.BeginSending(100, {});
  EXPECT_TRUE(younger.TryGrow(401, {}));
}

}  // namespace
}  // namespace flotilla
