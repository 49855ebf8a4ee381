#include "cmd/kvctl/backup/backup_call.h"

#include <fmt/format.h>
#include <grpcpp/grpcpp.h>

#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "archive/storage/stores.h"
#include "base/mutex.h"
#include "base/real_executor.h"
#include "client/errors.h"
#include "client/internal/transport/endpoint_rotation.h"
#include "client/internal/transport/grpc_world.h"
#include "cmd/kvctl/cli/interrupt.h"
#include "flotilla/v1/backup.grpc.pb.h"

namespace flotilla::kvctl {
namespace {

// A job that has begun is resumed through this many failed connections in a row, a second apart.
constexpr std::size_t kBackupReconnectsMax = 60;
constexpr Duration kBackupKeepAlive = std::chrono::seconds(20);
constexpr Duration kBackupInterruptPoll = std::chrono::milliseconds(50);

using BackupStream = grpc::ClientReaderWriter<v1::BackupClientMessage, v1::BackupNodeMessage>;

// Writes to the stream from the location's strand. File operations may end after the stream has.
class FileResponder : public std::enable_shared_from_this<FileResponder> {
 public:
  FileResponder(BackupStream* stream, Location* location, bool read_only)
      : location_(location), read_only_(read_only), stream_(stream) {}

  void Serve(v1::FileRequest& request) {
    archive::ObjectStore* const store = location_->store();
    const v1::FileRequest::Operation operation = request.operation();
    auto respond = [self = shared_from_this(), id = request.id()](const Status& status,
                                                                  v1::FileResponse response = {}) {
      response.set_id(id);
      if (!status.ok()) client::ToWire(status, response.mutable_error());
      self->location_->strand().Post(
          [self, response = std::move(response)]() mutable { self->Write(std::move(response)); });
    };
    const bool writable = store != nullptr && !read_only_;
    if (store != nullptr && operation == v1::FileRequest::OPERATION_GET) {
      store->Get(request.name(), [respond](const StatusOr<Bytes>& data) {
        v1::FileResponse response;
        if (data.ok()) response.set_data(std::string(data->view()));
        respond(data.status(), std::move(response));
      });
    } else if (store != nullptr && operation == v1::FileRequest::OPERATION_LIST) {
      store->List(request.name(), request.limit(),
                  [respond](const StatusOr<std::vector<archive::ObjectInfo>>& objects) {
                    v1::FileResponse response;
                    for (std::size_t i = 0; objects.ok() && i < objects->size(); ++i) {
                      v1::FileResponse::Entry& entry = *response.add_entries();
                      entry.set_name((*objects)[i].name);
                      entry.set_bytes((*objects)[i].bytes);
                      entry.set_modified_ms((*objects)[i].modified_ms);
                    }
                    respond(objects.status(), std::move(response));
                  });
    } else if (writable && operation == v1::FileRequest::OPERATION_PUT) {
      store->Put(request.name(), Bytes(std::move(*request.mutable_data())), respond);
    } else if (writable && operation == v1::FileRequest::OPERATION_DELETE) {
      store->Delete(request.name(), respond);
    } else {
      respond(Error(Reason::kDestinationUnavailable, "kvctl does not allow this file operation"));
    }
  }

  // Returns once no write is in progress. Later responses are dropped.
  void Close() {
    const MutexLock lock(mutex_);
    stream_ = nullptr;
  }

 private:
  void Write(v1::FileResponse response) {
    v1::BackupClientMessage message;
    *message.mutable_file() = std::move(response);
    const MutexLock lock(mutex_);
    if (stream_ != nullptr) stream_->Write(message);
  }

  Location* const location_;
  const bool read_only_;
  Mutex mutex_;
  BackupStream* stream_ ABSL_GUARDED_BY(mutex_);
};

// While it exists, an interruption by the user cancels the call.
class CallCanceller {
 public:
  CallCanceller(Interrupt* interrupt, grpc::ClientContext* context)
      : interrupt_(interrupt), context_(context) {
    strand_->Post([this] { Poll(); });
  }
  ~CallCanceller() { executor_.Stop(); }
  CallCanceller(const CallCanceller&) = delete;
  CallCanceller& operator=(const CallCanceller&) = delete;

 private:
  void Poll() {
    if (interrupt_->WaitFor(Duration::zero())) return context_->TryCancel();
    strand_->After(kBackupInterruptPoll, [this] { Poll(); });
  }

  Interrupt* const interrupt_;
  grpc::ClientContext* const context_;
  RealExecutor executor_{1};
  const std::unique_ptr<Strand> strand_ = executor_.NewStrand("interrupt");
};

// `job` is zero if the node has not reported it yet.
Status InterruptedError(const v1::BackupClientMessage& request, std::uint64_t job) {
  const std::string cancel =
      job != 0 ? fmt::format("`kvctl job cancel {}`", job) : "`kvctl job cancel`";
  std::string advice = "run the same command to resume the backup";
  if (request.restore().replace()) {
    advice =
        "if `kvctl job list` still shows the restore, nothing is replaced yet: run the same "
        "command to resume, or " +
        cancel +
        ". Otherwise the swap goes ahead, and `kvctl keyspace undrop NAME --replace` undoes it";
  } else if (request.has_restore()) {
    advice =
        "the keyspaces stay hidden; run the same command to resume the restore, or undo it with " +
        cancel;
  } else if (request.create().has_every()) {
    advice += "; if `kvctl job list` still shows its job, " + cancel + " ends that";
  }
  return Error(Reason::kCancelled, "interrupted: " + advice);
}

Status RunBackupStream(const std::string& endpoint, const client::Admin& admin, Location& location,
                       Interrupt& interrupt, const v1::BackupClientMessage& request,
                       const std::function<void(const v1::BackupProgress&)>& on_progress) {
  v1::Backups::Stub stub(admin.ChannelTo(endpoint, kBackupKeepAlive));
  grpc::ClientContext context;
  const CallCanceller canceller(&interrupt, &context);
  const std::unique_ptr<BackupStream> stream = stub.Run(&context);
  const auto responder =
      std::make_shared<FileResponder>(stream.get(), &location, request.has_restore());
  stream->Write(request);
  for (v1::BackupNodeMessage message; stream->Read(&message);) {
    if (message.has_file()) responder->Serve(*message.mutable_file());
    if (message.has_progress()) on_progress(message.progress());
  }
  responder->Close();
  const grpc::Status ended = stream->Finish();
  if (ended.ok()) return absl::OkStatus();
  // Only a failure of the connection has no details.
  if (ended.error_details().empty() && ended.error_code() != grpc::StatusCode::UNIMPLEMENTED) {
    return Error(Reason::kUnreachable, fmt::format("{}: {}", endpoint, ended.error_message()));
  }
  return client::FromGrpc(ended.error_code(), ended.error_message(), ended.error_details(),
                          endpoint);
}

// OK if the request now has credentials that the node lacked.
Status AddOwnCredentials(const Status& refusal, bool continuous, v1::BackupLocation& location) {
  if (!location.access_key_id().empty()) return refusal;
  if (continuous) {
    return Error(Reason::kDestinationUnavailable,
                 "a continuous backup needs S3 credentials on every node: set AWS_ACCESS_KEY_ID "
                 "and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE, for kvd");
  }
  ASSIGN_OR_RETURN(const auto credentials, storage::FindS3Credentials());
  if (!credentials) return refusal;
  location.set_access_key_id(credentials->access_key_id);
  location.set_secret_access_key(credentials->secret_access_key);
  location.set_session_token(credentials->session_token);
  return absl::OkStatus();
}

}  // namespace

Status RunBackupCall(Session& session, Location& location, v1::BackupClientMessage request,
                     const std::function<void(const v1::BackupProgress&)>& on_progress) {
  ASSIGN_OR_RETURN(const client::Admin* const admin, session.Admin());
  const std::vector<std::string>& endpoints = admin->endpoints();
  v1::BackupLocation& target = request.has_restore()
                                   ? *request.mutable_restore()->mutable_location()
                                   : *request.mutable_create()->mutable_location();
  target.set_url(location.name());
  std::uint64_t job = 0;
  std::size_t failures = 0;
  Interrupt interrupt;
  const auto run_at = [&](const std::string& endpoint) {
    return RunBackupStream(endpoint, *admin, location, interrupt, request,
                           [&](const v1::BackupProgress& progress) {
                             if (progress.job_id() != 0) job = progress.job_id();
                             if (progress.bytes() > 0 || progress.complete()) failures = 0;
                             on_progress(progress);
                           });
  };
  const auto attempt = [&](const std::string& endpoint, MonoTime) -> Status {
    Status ended = run_at(endpoint);
    if (!MetadataOf(ended).contains(archive::kNoCredentialsMetadata)) return ended;
    RETURN_IF_ERROR(AddOwnCredentials(ended, request.create().has_every(), target));
    session.Warn(
        fmt::format("the node has no S3 credentials, so kvctl sends its own{}; to avoid that, "
                    "give credentials to every kvd",
                    admin->tls() ? "" : " without encryption"));
    return run_at(endpoint);
  };
  bool interrupted = false;
  const auto may_retry = [&](const Status& ended) {
    interrupted = interrupt.WaitFor(Duration::zero());
    const Reason reason = ReasonOf(ended);
    const bool node_failed = reason == Reason::kUnreachable || reason == Reason::kNodeStopping ||
                             reason == Reason::kNotReady || reason == Reason::kUnimplemented;
    if (interrupted || !node_failed) return false;
    if (++failures >= (job != 0 ? kBackupReconnectsMax : endpoints.size())) return false;
    if (job == 0) return true;
    if (failures == 1) session.Warn(fmt::format("{}; resuming job {}", MessageOf(ended), job));
    request.has_restore() ? request.mutable_restore()->set_resume_job_id(job)
                          : request.mutable_create()->set_resume_job_id(job);
    interrupted = interrupt.WaitFor(std::chrono::seconds(1));
    return !interrupted;
  };
  // `may_retry` has a pause of its own, which Ctrl-C ends.
  client::ClientOptions options{.endpoints = endpoints};
  options.backoff_max = options.backoff_min;
  client::EndpointRotation rotation(options, std::make_shared<client::GrpcWorld>(options),
                                    client::EndpointRotation::Nodes::kConfigured);
  const Status ended = rotation.Run({.may_retry = may_retry}, attempt);
  return interrupted ? InterruptedError(request, job) : ended;
}

}  // namespace flotilla::kvctl
