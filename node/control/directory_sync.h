// DirectorySync: owns the node's copy of the directory, and announces its changes.
//
// Observers are called inline for every change, on the apply strand of the directory's group. The
// node's own reaction runs on the control strand, once for any number of changes, and only while
// the node is started and not stopping. Any thread may call any method.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>

#include "base/executor.h"
#include "base/mutex.h"
#include "shard/api/node_lifecycle.h"
#include "shard/directory/directory.h"

namespace flotilla {

class DirectorySync {
 public:
  using ObserverId = std::uint64_t;

  // The pointers outlive this object. A corrupt directory is a fatal error.
  DirectorySync(Strand* control, NodeLifecycle* lifecycle, std::function<void()> react);

  Directory* copy() { return &copy_; }
  // Never null.
  std::shared_ptr<const DirectoryImage> image() const { return copy_.image(); }

  // An observer must not call these three.
  ObserverId AddObserver(std::function<void()> observer);
  // The observer is not running when this returns, and is not called again.
  void RemoveObserver(ObserverId id);
  void NotifyObservers();

 private:
  void OnChange();

  Strand* const control_;
  NodeLifecycle* const lifecycle_;
  const std::function<void()> react_;
  Directory copy_;
  std::atomic<bool> reaction_posted_{false};

  Mutex mutex_;  // held while observers run
  ObserverId next_id_ ABSL_GUARDED_BY(mutex_) = 1;
  std::map<ObserverId, std::function<void()>> observers_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
