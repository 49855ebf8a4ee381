// PerExecutor: one worker, with its thread, that all stores of a kind share.
//
// A store cannot own a thread strand. Destroying one joins its thread, which is not possible on
// that thread or while the executor is stopping, and a store may be dropped at any time.
#pragma once

#include <chrono>
#include <map>
#include <memory>

#include "base/executor.h"
#include "base/mutex.h"

namespace flotilla::storage {

// Returns the executor's Worker, and creates it on first use. Any thread. Worker is constructed
// from the executor and has a method strand(). It lives at least until the executor has stopped.
template <class Worker>
std::shared_ptr<Worker> PerExecutor(Executor* executor) {
  static Mutex mutex;
  static std::map<const void*, std::weak_ptr<Worker>> workers;
  const MutexLock lock(mutex);
  std::erase_if(workers, [](const auto& entry) { return entry.second.expired(); });
  std::weak_ptr<Worker>& shared = workers.try_emplace(executor).first->second;
  std::shared_ptr<Worker> worker = shared.lock();
  if (worker == nullptr) {
    worker = std::make_shared<Worker>(executor);
    shared = worker;
    // The executor destroys this timer after it has joined its threads.
    worker->strand().After(std::chrono::years(100), [worker] {});
  }
  return worker;
}

}  // namespace flotilla::storage
