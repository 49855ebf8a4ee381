// HostWatch: runs the periodic checks of disk space and memory, which may block.
//
// Destroy it after the executor has stopped.
#pragma once

#include <chrono>
#include <memory>

#include "base/executor.h"
#include "server/host/ballast.h"
#include "server/host/memory_monitor.h"

namespace flotilla {

struct HostWatch {
  Ballast ballast;
  MemoryMonitor memory;
  // They are separate, so that a stalled disk does not keep the node from freeing memory.
  std::unique_ptr<Strand> ballast_strand;
  std::unique_ptr<Strand> memory_strand;

  // Call each once.
  void CheckBallast() {
    ballast.Check();
    ballast_strand->After(std::chrono::milliseconds(250), [this] { CheckBallast(); });
  }
  void CheckMemory() {
    memory_strand->After(memory.Check(), [this] { CheckMemory(); });
  }
};

}  // namespace flotilla
