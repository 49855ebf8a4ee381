// Helpers for code that works on the data directory.
#pragma once

#include <string_view>
#include <utility>

#include "base/executor.h"
#include "base/function.h"
#include "base/status.h"

namespace flotilla {

// Runs `work` on the blocking strand `disk`, then `done` on `home`.
inline void RunOnDisk(Strand* disk, Strand* home, UniqueFunction<Status()> work,
                      UniqueFunction<void(Status)> done) {
  disk->Post([home, work = std::move(work), done = std::move(done)]() mutable {
    home->Post([status = work(), done = std::move(done)]() mutable { done(status); });
  });
}

// The file system reports a lack of descriptors as a full disk, with this text in the message.
inline constexpr std::string_view kOutOfDescriptors = "no file descriptor is free";

inline bool IsOutOfDescriptors(const Status& status) {
  return MessageOf(status).contains(kOutOfDescriptors);
}

}  // namespace flotilla
