// Location: a backup's directory or S3 prefix as the user has named it, and the threads that kvctl
// needs to access it.
#pragma once

#include <functional>
#include <future>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "archive/object_store.h"
#include "archive/pending.h"
#include "base/real_executor.h"

namespace flotilla::kvctl {

inline constexpr char kKeyFileHelp[] =
    "The key that encrypts the location, as from `openssl rand -hex 32`.";

class Location {
 public:
  // Makes no request. With `for_nodes`, an S3 location needs no credentials and has no store().
  static StatusOr<std::unique_ptr<Location>> Open(const std::string& text,
                                                  const std::optional<std::string>& key_file,
                                                  bool for_nodes);
  ~Location();

  // A canonical S3 URL, or an absolute path.
  const std::string& name() const { return name_; }
  archive::ObjectStore* store() const { return store_.get(); }
  // It may block.
  Strand& strand() const { return *strand_; }

  // Runs the task on strand(), and waits for it.
  template <class T>
  T Run(Task<T> task) {
    std::promise<T> promise;
    std::future<T> result = promise.get_future();
    UniqueFunction<void(T)> done = [promise = std::move(promise)](T value) mutable {
      promise.set_value(std::move(value));
    };
    strand_->Post([&] { scope_.Spawn(archive::RunInto(std::move(task), std::move(done))); });
    return result.get();
  }

 private:
  Location() = default;

  RealExecutor executor_{1};
  const std::unique_ptr<Strand> strand_ = executor_.NewThreadStrand("backup");
  TaskScope scope_{strand_.get()};
  std::string name_;
  std::shared_ptr<archive::ObjectStore> store_;
};

}  // namespace flotilla::kvctl
