#include <optional>
#include <string>
#include <utility>

#include "base/mutex.h"
#include "server/v1/codec/decode_parts.h"
#include "server/v1/codec/keyspace_names.h"
#include "server/v1/grpc/lease_service.h"
#include "server/v1/grpc/rpc.h"

namespace flotilla {
namespace {

void EncodeContender(const LockContender& contender, v1::LockContender& out) {
  out.set_lease_id(contender.lease.value());
  out.set_token(contender.token.value());
  out.set_value(contender.value);
}

template <class Request>
Status CheckLockRights(const Request& request, const auth::Permit& permit, bool writes) {
  if (!permit.enforced()) return absl::OkStatus();
  RETURN_IF_ERROR(permit.CheckCurrent());
  const auth::KeyRange keys = auth::KeyRange::OfPrefix(request.name() + "/");
  RETURN_IF_ERROR(
      permit.CheckRange(auth::Permission::kRead, request.keyspace(), keys.start, keys.end));
  if (!writes) return absl::OkStatus();
  return permit.CheckRange(auth::Permission::kWrite, request.keyspace(), keys.start, keys.end);
}

// A call of Acquire. It waits as a stream does, and ends when its client or its rights are gone.
class AcquireCall final : public grpc::ServerUnaryReactor,
                          public std::enable_shared_from_this<AcquireCall> {
 public:
  AcquireCall(CallAdmission admission, const v1::AcquireLockRequest* request,
              v1::AcquireLockResponse* response)
      : admission_(std::move(admission)), request_(request), response_(response) {}

  // gRPC holds the call from now until OnDone().
  void Open() {
    self_ = shared_from_this();
    if (admission_.caller == nullptr) return;
    admission_.caller->Monitor(std::move(admission_.slot), [this](const auth::Permit& now) {
      if (!CheckLockRights(*request_, now, /*writes=*/true).ok()) OnCancel();
    });
  }

  void Acquire(NamedLocks& locks, LockName lock) {
    AcquireRequest acquire{.lock = std::move(lock),
                           .lease = LeaseId(request_->lease_id()),
                           .value = request_->value()};
    if (request_->has_wait()) {
      const std::optional<Duration> wait = DecodeDuration(request_->wait());
      if (!wait) return End(Error(Reason::kBadRequest, "the wait must be between 0 and 100 years"));
      acquire.wait = *wait;
    }
    NamedLocks::Interrupt interrupt = locks.Acquire(
        std::move(acquire),
        [self = shared_from_this()](const StatusOr<AcquireResult>& result) { self->End(result); });
    const MutexLock guard(mutex_);
    interrupt_ = std::move(interrupt);
    if (cancelled_) interrupt_();
  }

  void End(const StatusOr<AcquireResult>& result) {
    const auth::Permit permit = auth::PermitOf(admission_.caller);
    Status status = result.status();
    if (result.ok() || ReasonOf(status) == Reason::kCancelled) {
      status = CheckLockRights(*request_, permit, /*writes=*/true);
      status.Update(result.status());
    }
    if (status.ok()) Encode(*result);
    Finish(ToGrpc(permit.Redact(status)));
  }

  void OnCancel() override {
    const MutexLock lock(mutex_);
    cancelled_ = true;
    if (interrupt_) interrupt_();
  }
  void OnDone() override {
    admission_.Close();
    const std::shared_ptr<AcquireCall> last = std::move(self_);
  }

 private:
  void Encode(const AcquireResult& result) {
    EncodeContender(result.holder, *response_->mutable_holder());
    if (!result.fence) return;
    response_->set_acquired(true);
    v1::Fence& fence = *response_->mutable_fence();
    fence.set_keyspace(request_->keyspace());
    fence.set_key(result.fence->key);
    fence.set_token(result.fence->token.value());
  }

  CallAdmission admission_;
  const v1::AcquireLockRequest* const request_;
  v1::AcquireLockResponse* const response_;
  std::shared_ptr<AcquireCall> self_;

  Mutex mutex_;
  NamedLocks::Interrupt interrupt_ ABSL_GUARDED_BY(mutex_);
  bool cancelled_ ABSL_GUARDED_BY(mutex_) = false;
};

class LockService final : public v1::Locks::CallbackService {
 public:
  explicit LockService(LeaseServiceWorld world) : world_(std::move(world)) {}

  grpc::ServerUnaryReactor* Acquire(grpc::CallbackServerContext* context,
                                    const v1::AcquireLockRequest* request,
                                    v1::AcquireLockResponse* response) override {
    CallAdmission admission = world_.gate.AdmitStream<v1::AcquireLockRequest>(*context);
    if (!admission.status.ok())
      return new RefusedStream<grpc::ServerUnaryReactor>(admission.status);
    const auth::Permit permit = admission.permit;
    const auto call = std::make_shared<AcquireCall>(std::move(admission), request, response);
    call->Open();
    FindLock(request, permit, /*writes=*/true, world_.clock->Now() + world_.default_timeout,
             [this, call](StatusOr<LockName> lock) {
               if (!lock.ok()) return call->End(lock.status());
               call->Acquire(world_.node->named_locks(), *std::move(lock));
             });
    return call.get();
  }

  grpc::ServerUnaryReactor* Release(grpc::CallbackServerContext* context,
                                    const v1::ReleaseLockRequest* request,
                                    v1::ReleaseLockResponse* response) override {
    GuardedCall* const call = world_.gate.Begin(context, request);
    if (call->refused()) return call;
    const MonoTime deadline = DeadlineOf(*context, *world_.clock, world_.default_timeout);
    FindLock(
        request, call->permit(), /*writes=*/true, deadline, [=, this](StatusOr<LockName> lock) {
          if (call->Refuse(lock.status())) return;
          world_.node->named_locks().Release(*std::move(lock), LeaseId(request->lease_id()),
                                             Timestamp(request->token()), deadline,
                                             [call, response](const StatusOr<bool>& released) {
                                               response->set_released(released.value_or(false));
                                               call->End(released.status());
                                             });
        });
    return call;
  }

  grpc::ServerUnaryReactor* Describe(grpc::CallbackServerContext* context,
                                     const v1::DescribeLockRequest* request,
                                     v1::DescribeLockResponse* response) override {
    GuardedCall* const call = world_.gate.Begin(context, request);
    if (call->refused()) return call;
    const MonoTime deadline = DeadlineOf(*context, *world_.clock, world_.default_timeout);
    const auto end = [call, response](const StatusOr<LockQueue>& queue) {
      if (call->Refuse(queue.status())) return;
      for (const LockContender& one : queue->contenders) {
        EncodeContender(one, *response->add_contenders());
      }
      response->set_count(queue->count);
      response->set_timestamp(queue->as_of.value());
      call->End(absl::OkStatus());
    };
    FindLock(request, call->permit(), /*writes=*/false, deadline,
             [=, this](StatusOr<LockName> lock) {
               if (call->Refuse(lock.status())) return;
               world_.node->named_locks().Describe(
                   *std::move(lock), Timestamp(request->read_timestamp()), deadline, end);
             });
    return call;
  }

 private:
  // Authorizes the request, and calls `done` with the lock that it names.
  template <class Request, class Done>
  void FindLock(const Request* request, const auth::Permit& permit, bool writes, MonoTime deadline,
                Done done) const {
    Status allowed = permit.enforced() ? permit.CountRequest() : absl::OkStatus();
    if (allowed.ok()) allowed = CheckLockRights(*request, permit, writes);
    if (!allowed.ok()) return done(allowed);
    Gateway* const gateway = &world_.node->gateway();
    const auto decode = [gateway, request]() -> StatusOr<LockName> {
      ASSIGN_OR_RETURN(const kv::KeyspaceId keyspace,
                       KeyspaceNames(gateway).Find(request->keyspace()));
      return LockName{.keyspace = keyspace, .name = request->name()};
    };
    DecodeOrRefresh(*gateway, deadline, decode, std::move(done));
  }

  const LeaseServiceWorld world_;
};

}  // namespace

std::unique_ptr<v1::Locks::CallbackService> MakeLockService(LeaseServiceWorld world) {
  return std::make_unique<LockService>(std::move(world));
}

}  // namespace flotilla
