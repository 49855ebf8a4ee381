#include "raft/transport/direct/threads.h"

#include <system_error>
#include <utility>

namespace flotilla::raft {

void DirectThreads::Run(std::string_view name, Closure work) {
  std::unique_ptr<Strand> strand;
  try {
    strand = executor_->NewThreadStrand(name);
  } catch (const std::system_error&) {
    return;
  }
  const MutexLock lock(mutex_);
  std::erase_if(threads_, [](const Thread& thread) { return thread.done.load(); });
  Thread& thread = threads_.emplace_back();
  thread.strand = std::move(strand);
  thread.strand->Post([&thread, work = std::move(work)]() mutable {
    std::exchange(work, nullptr)();
    thread.done = true;
  });
}

}  // namespace flotilla::raft
