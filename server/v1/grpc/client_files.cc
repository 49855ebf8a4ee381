#include "server/v1/grpc/client_files.h"

#include <utility>
#include <vector>

#include "google/rpc/error_details.pb.h"

namespace flotilla {
namespace {

// A client that is silent for this long is given up, so that it does not hold back the vacuum.
constexpr Duration kClientFileTimeout = std::chrono::minutes(2);
constexpr std::size_t kClientErrorBytesMax = 1024;

// Keeps the reasons that a store may give. Any other would be taken for a fault of the cluster.
Status ErrorOfClient(const google::rpc::Status& error) {
  Reason reason = Reason::kDestinationUnavailable;
  google::rpc::ErrorInfo info;
  if (error.details().empty() || !error.details(0).UnpackTo(&info)) info.Clear();
  for (const Reason known : {Reason::kBackupNotFound, Reason::kBackupDamaged,
                             Reason::kDestinationFull, Reason::kBadRequest}) {
    if (InfoOf(known).name == info.reason()) reason = known;
  }
  return Error(reason, std::string_view(error.message()).substr(0, kClientErrorBytesMax));
}

Status StreamEnded() { return Error(Reason::kCancelled, "the client's stream has ended"); }

}  // namespace

void ClientFiles::Ask(v1::FileRequest::Operation operation, std::string name,
                      v1::FileRequest request, Done done) {
  std::uint64_t id = 0;
  {
    const MutexLock lock(mutex_);
    if (!cancelled_) waiting_[id = next_id_++] = std::exchange(done, nullptr);
  }
  if (id == 0) return done(StreamEnded());
  request.set_id(id);
  request.set_operation(operation);
  request.set_name(std::move(name));
  send_(std::move(request));
  timers_->After(kClientFileTimeout, [weak = weak_from_this(), id] {
    if (const auto self = weak.lock()) {
      self->Complete(id, Error(Reason::kDestinationUnavailable, "the client does not respond"));
    }
  });
}

void ClientFiles::Complete(std::uint64_t id, StatusOr<v1::FileResponse> response) {
  Done done;
  {
    const MutexLock lock(mutex_);
    auto waiting = waiting_.extract(id);
    if (waiting.empty()) return;
    done = std::move(waiting.mapped());
  }
  done(std::move(response));
}

void ClientFiles::OnResponse(v1::FileResponse response) {
  const std::uint64_t id = response.id();
  if (response.has_error()) return Complete(id, ErrorOfClient(response.error()));
  Complete(id, std::move(response));
}

void ClientFiles::Cancel() {
  std::map<std::uint64_t, Done> waiting;
  {
    const MutexLock lock(mutex_);
    cancelled_ = true;
    waiting.swap(waiting_);
  }
  for (auto& [id, done] : waiting) done(StreamEnded());
}

void ClientFiles::Put(std::string name, Bytes data, UniqueFunction<void(Status)> done) {
  v1::FileRequest request;
  request.set_data(std::string(data.view()));
  Ask(v1::FileRequest::OPERATION_PUT, std::move(name), std::move(request),
      [done = std::move(done)](const StatusOr<v1::FileResponse>& put) mutable {
        done(put.status());
      });
}

void ClientFiles::Get(std::string name, UniqueFunction<void(StatusOr<Bytes>)> done) {
  Ask(v1::FileRequest::OPERATION_GET, std::move(name), {},
      [done = std::move(done)](StatusOr<v1::FileResponse> got) mutable {
        if (!got.ok()) return done(got.status());
        done(Bytes(std::move(*got->mutable_data())));
      });
}

void ClientFiles::List(std::string folder, std::size_t limit,
                       UniqueFunction<void(StatusOr<std::vector<archive::ObjectInfo>>)> done) {
  v1::FileRequest request;
  request.set_limit(limit);
  Ask(v1::FileRequest::OPERATION_LIST, std::move(folder), std::move(request),
      [done = std::move(done)](const StatusOr<v1::FileResponse>& listed) mutable {
        if (!listed.ok()) return done(listed.status());
        std::vector<archive::ObjectInfo> objects;
        for (const v1::FileResponse::Entry& entry : listed->entries()) {
          objects.push_back(
              {.name = entry.name(), .bytes = entry.bytes(), .modified_ms = entry.modified_ms()});
        }
        done(std::move(objects));
      });
}

void ClientFiles::Delete(std::string name, UniqueFunction<void(Status)> done) {
  Ask(v1::FileRequest::OPERATION_DELETE, std::move(name), {},
      [done = std::move(done)](const StatusOr<v1::FileResponse>& gone) mutable {
        done(gone.status());
      });
}

}  // namespace flotilla
