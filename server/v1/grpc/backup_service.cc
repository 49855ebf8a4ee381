#include "server/v1/grpc/backup_service.h"

#include <deque>
#include <optional>
#include <utility>

#include "base/mutex.h"
#include "server/v1/codec/backup_codec.h"
#include "server/v1/grpc/client_files.h"
#include "server/v1/grpc/rpc.h"

namespace flotilla {
namespace {

// Beyond this many messages queued for a slow client, the oldest progress reports are dropped.
constexpr std::size_t kQueuedReportsMax = 1024;

// One stream. gRPC's reference to it ends with OnDone(), and the operation's with its end.
class BackupStream final : public RequestStream<v1::BackupNodeMessage>,
                           public std::enable_shared_from_this<BackupStream> {
 public:
  BackupStream(StreamSource source, Backups* backups, Strand* timers, CallAdmission admission)
      : RequestStream(source, ReadKind::kLargeMessages),
        backups_(backups),
        timers_(timers),
        admission_(std::move(admission)) {}

  void Begin() {
    self_ = shared_from_this();
    ReadRequest();
  }

  void OnRequest(bool ok) override {
    ok = ok && ParseRequest(incoming_);
    if (!ok && !started_) return End(Error(Reason::kBadRequest, "the stream has no request"));
    if (!ok) {
      // A client may close its side if the location is in S3.
      if (files_) files_->Cancel();
      return;
    }
    if (!std::exchange(started_, true)) {
      if (const Status begun = StartRequested(); !begun.ok()) return End(begun);
    } else if (files_ && incoming_.has_file()) {
      files_->OnResponse(std::move(*incoming_.mutable_file()));
    }
    ReadRequest();
  }

  void OnWriteDone(bool ok) override {
    if (!ok) OnCancel();
    Pump([this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { writing_ = false; });
  }

  void OnCancel() override {
    Backups::Interrupt interrupt;
    {
      const MutexLock lock(mutex_);
      cancelled_ = true;
      interrupt = interrupt_;
    }
    if (interrupt) interrupt();
  }

  void OnDone() override {
    admission_.Close();
    const std::shared_ptr<BackupStream> last = std::move(self_);
  }

 private:
  Status StartRequested() {
    const bool restores = incoming_.has_restore();
    // The first message may come long after the stream was admitted.
    const auth::Permit permit = auth::PermitOf(admission_.caller);
    if (!Satisfies(permit.rights(), restores ? Need::kAdmin : Need::kBackup)) {
      return permit.Deny(restores ? "restore, which needs the role admin" : "take backups", {}, {},
                         restores ? "restore" : "backup");
    }
    if (incoming_.restore().users() && admission_.caller != nullptr) {
      // Like every change of users, it needs an administrator even while authentication is off.
      const auth::Permit own = permit.Enforced();
      if (!own.rights().admin()) return own.Deny("restore users, which needs the role admin");
    }
    admission_.EndOnLoss([this](const Status& refusal) { Revoke(refusal); },
                         restores ? Need::kAdmin : Need::kBackup);
    Status begun = restores ? Start(DecodeRestore(), &Backups::Restore)
                            : Start(Decode(incoming_.create()), &Backups::Create);
    admission_.Audit(incoming_, begun);
    return begun;
  }

  StatusOr<RestoreRequest> DecodeRestore() const {
    ASSIGN_OR_RETURN(RestoreRequest request, Decode(incoming_.restore()));
    if (request.users && admission_.caller != nullptr)
      request.policy_seed = admission_.caller->control().NewSeed();
    return request;
  }

  void Revoke(const Status& refusal) {
    {
      const MutexLock lock(mutex_);
      refusal_ = refusal;
    }
    OnCancel();
  }

  template <class Request>
  Status Start(StatusOr<Request> request,
               Backups::Interrupt (Backups::*start)(Request, BackupObserver)) {
    if (!request.ok()) return request.status();
    if (!request->location.url.starts_with("s3://")) {
      files_ =
          std::make_shared<ClientFiles>(timers_, [weak = weak_from_this()](v1::FileRequest file) {
            v1::BackupNodeMessage message;
            *message.mutable_file() = std::move(file);
            if (const auto self = weak.lock()) self->Send(std::move(message));
          });
      request->location.client_store = files_;
    }
    const auto on_progress = [self = shared_from_this()](const BackupProgress& progress) {
      v1::BackupNodeMessage message;
      Encode(progress, *message.mutable_progress());
      self->Send(std::move(message));
    };
    const auto on_end = [self = shared_from_this()](const Status& status) { self->End(status); };
    const Backups::Interrupt interrupt =
        (backups_->*start)(*std::move(request), {on_progress, on_end});
    bool cancelled = false;
    {
      const MutexLock lock(mutex_);
      interrupt_ = interrupt;
      cancelled = cancelled_;
    }
    if (cancelled) interrupt();
    return absl::OkStatus();
  }

  void Send(v1::BackupNodeMessage message) {
    Pump([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      if (end_) return;
      if (queue_.size() >= kQueuedReportsMax && queue_.front().has_progress()) queue_.pop_front();
      queue_.push_back(std::move(message));
    });
  }

  void End(const Status& status) {
    Pump([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { end_ = refusal_.ok() ? status : refusal_; });
  }

  // Runs `change` under the mutex. Then starts the next write, or finishes after the last.
  template <class Change>
  void Pump(Change change) {
    std::optional<Status> finish;
    {
      const MutexLock lock(mutex_);
      change();
      if (cancelled_) queue_.clear();
      if (writing_ || (queue_.empty() && !end_)) return;
      writing_ = true;
      if (queue_.empty()) {
        finish = end_;
      } else {
        outgoing_ = std::move(queue_.front());
        queue_.pop_front();
      }
    }
    finish ? Finish(ToGrpc(*finish)) : StartWrite(&outgoing_);
  }

  Backups* const backups_;
  Strand* const timers_;
  CallAdmission admission_;
  std::shared_ptr<BackupStream> self_;
  // Only reads use these three.
  v1::BackupClientMessage incoming_;
  bool started_ = false;
  std::shared_ptr<ClientFiles> files_;
  // It belongs to the write in flight.
  v1::BackupNodeMessage outgoing_;

  Mutex mutex_;
  std::deque<v1::BackupNodeMessage> queue_ ABSL_GUARDED_BY(mutex_);
  // Stays set after Finish().
  bool writing_ ABSL_GUARDED_BY(mutex_) = false;
  bool cancelled_ ABSL_GUARDED_BY(mutex_) = false;
  // Why the node has interrupted the work, if it has.
  Status refusal_ ABSL_GUARDED_BY(mutex_);
  std::optional<Status> end_ ABSL_GUARDED_BY(mutex_);
  Backups::Interrupt interrupt_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace

RawRequestReactor<v1::BackupNodeMessage>* BackupService::OpenStream(StreamSource source) {
  CallAdmission admission = gate_.AdmitStream<v1::BackupClientMessage>(*source.context);
  if (!admission.status.ok()) {
    return new RefusedStream<RawRequestReactor<v1::BackupNodeMessage>>(admission.status);
  }
  const auto stream =
      std::make_shared<BackupStream>(source, backups_, timers_.get(), std::move(admission));
  stream->Begin();
  return stream.get();
}

}  // namespace flotilla
