#include "client/internal/dispatch/cond_var.h"

#include <gtest/gtest.h>

#include <thread>

namespace flotilla::client {
namespace {

TEST(CondVar, TwoThreadsTakeTurns) {
  Mutex mutex;
  CondVar changed;
  int turn = 0;
  const auto play = [&](int first) {
    const MutexLock lock(mutex);
    for (int mine = first; mine < 200; mine += 2) {
      while (turn != mine) changed.Wait(mutex);
      ++turn;
      changed.NotifyAll();
    }
  };
  std::thread other(play, 1);
  play(0);
  other.join();
  EXPECT_EQ(turn, 200);
}

}  // namespace
}  // namespace flotilla::client
