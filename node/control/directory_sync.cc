#include "node/control/directory_sync.h"

#include <utility>

namespace flotilla {

DirectorySync::DirectorySync(Strand* control, NodeLifecycle* lifecycle, std::function<void()> react)
    : control_(control),
      lifecycle_(lifecycle),
      react_(std::move(react)),
      copy_({.on_change = [this] { OnChange(); },
             .on_damage =
                 [lifecycle](const Status& status) {
                   lifecycle->Fatal(Annotate(status, "the directory"));
                 }}) {}

DirectorySync::ObserverId DirectorySync::AddObserver(std::function<void()> observer) {
  const MutexLock lock(mutex_);
  observers_.emplace(next_id_, std::move(observer));
  return next_id_++;
}

void DirectorySync::RemoveObserver(ObserverId id) {
  const MutexLock lock(mutex_);
  observers_.erase(id);
}

void DirectorySync::NotifyObservers() {
  const MutexLock lock(mutex_);
  for (const auto& [id, observer] : observers_) observer();
}

void DirectorySync::OnChange() {
  NotifyObservers();
  if (!lifecycle_->started() || reaction_posted_.exchange(true)) return;
  control_->Post([this] {
    reaction_posted_.store(false);
    if (!lifecycle_->stopping()) react_();
  });
}

}  // namespace flotilla
