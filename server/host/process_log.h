// The log of a kvd process: one non-blocking queue for the node's lines and those of libraries.
#pragma once

#include <memory>

#include "base/log_queue.h"

namespace flotilla {

// Routes into `queue` whatever libraries print to the C stream `stderr` (gRPC, protobuf, failed
// assertions), where they would block if nobody reads it. Also flushes `queue` before the process
// aborts or exits on an error. Call this once, before those libraries start threads.
void CaptureProcessOutput(std::shared_ptr<LogQueue> queue);

}  // namespace flotilla
