// ClientFiles: the directory of a backup's client, as an ObjectStore. Each operation is a
// FileRequest on the client's stream. Any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "archive/object_store.h"
#include "base/executor.h"
#include "base/mutex.h"
#include "flotilla/v1/backup.pb.h"

namespace flotilla {

class ClientFiles final : public archive::ObjectStore,
                          public std::enable_shared_from_this<ClientFiles> {
 public:
  // `timers` outlives this object's use.
  ClientFiles(Strand* timers, std::function<void(v1::FileRequest)> send)
      : timers_(timers), send_(std::move(send)) {}

  void OnResponse(v1::FileResponse response);

  void Put(std::string name, Bytes data, UniqueFunction<void(Status)> done) override;
  void Get(std::string name, UniqueFunction<void(StatusOr<Bytes>)> done) override;
  void List(std::string folder, std::size_t limit,
            UniqueFunction<void(StatusOr<std::vector<archive::ObjectInfo>>)> done) override;
  void Delete(std::string name, UniqueFunction<void(Status)> done) override;
  void Cancel() override;

 private:
  using Done = UniqueFunction<void(StatusOr<v1::FileResponse>)>;

  void Ask(v1::FileRequest::Operation operation, std::string name, v1::FileRequest request,
           Done done);
  void Complete(std::uint64_t id, StatusOr<v1::FileResponse> response);

  Strand* const timers_;
  const std::function<void(v1::FileRequest)> send_;
  Mutex mutex_;
  bool cancelled_ ABSL_GUARDED_BY(mutex_) = false;
  std::uint64_t next_id_ ABSL_GUARDED_BY(mutex_) = 1;
  std::map<std::uint64_t, Done> waiting_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
