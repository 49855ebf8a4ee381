#include "server/v1/grpc/watch_service.h"

#include <cstddef>
#include <deque>
#include <string>
#include <utility>
#include <vector>

#include "base/mutex.h"
#include "server/incoming/request_stream.h"
#include "server/net/grpc_calls.h"
#include "server/net/pending_connections.h"
#include "server/v1/grpc/rpc.h"

namespace flotilla {
namespace {

// The session serializes its responses itself.
using WatchReactorBase = RawRequestReactor<grpc::ByteBuffer>;

grpc::Slice SliceOwning(std::string bytes) {
  auto* const owned = new std::string(std::move(bytes));
  return {owned->data(), owned->size(), [](void* text) { delete static_cast<std::string*>(text); },
          owned};
}

// One stream. Updates that arrive during a write go out together in the next.
class WatchReactor final : public RequestStream<grpc::ByteBuffer>,
                           public std::enable_shared_from_this<WatchReactor>,
                           private WatchSession::Wire {
 public:
  explicit WatchReactor(StreamSource source)
      : RequestStream(source, ReadKind::kSmallMessages),
        address_(ClientAddressOf(*source.context)) {}

  void Begin(WatchSession::World world, CallAdmission admission) {
    self_ = shared_from_this();
    admission_ = std::move(admission);
    session_ = std::make_shared<WatchSession>(std::move(world), static_cast<Wire*>(this));
    ReadRequest();
    if (admission_.caller == nullptr) return;
    admission_.caller->Monitor(std::move(admission_.slot),
                               [this](const auth::Permit&) { session_->ReviewRights(); });
  }

  void OnRequest(bool ok) override {
    if (!ok) return;
    v1::WatchRequest request;
    if (!ParseRequest(request)) {
      return End(Error(Reason::kBadRequest, "the message is not a WatchRequest"));
    }
    session_->OnRequest(std::move(request), [self = shared_from_this()] {
      const MutexLock lock(self->mutex_);
      self->wants_request_ = true;
      self->Pump();
    });
  }

  void OnWriteDone(bool ok) override {
    const std::shared_ptr<WatchSession> session = session_;
    std::size_t portions = 0;
    {
      const MutexLock lock(mutex_);
      writing_ = false;
      portions = std::exchange(written_portions_, 0);
      written_.Clear();
      broken_ = broken_ || !ok;
      Pump();
    }
    if (portions > 0) session->Consumed(portions);
  }

  void OnCancel() override {
    const MutexLock lock(mutex_);
    broken_ = true;
    Pump();
  }

  void OnDone() override {
    admission_.Close();
    session_->Close();
    {
      const MutexLock wait(mutex_);  // for the thread that has called Finish()
    }
    const std::shared_ptr<WatchReactor> last = std::move(self_);
  }

 private:
  // A client that leaves this much unread is not read from either.
  static constexpr std::size_t kUnwrittenBytesMax = 32 << 20;

  struct Outgoing {
    std::string message;
    bool ends_portion = false;
  };

  void Send(std::vector<std::string> messages) override {
    const MutexLock lock(mutex_);
    for (std::string& message : messages) {
      unwritten_bytes_ += message.size();
      outgoing_.push_back({.message = std::move(message)});
    }
    outgoing_.back().ends_portion = true;
    Pump();
  }

  void End(const Status& error) override {
    const MutexLock lock(mutex_);
    end_.Update(error);
    Pump();
  }

  std::uint64_t WriteInFlight() override {
    const MutexLock lock(mutex_);
    return writing_ ? writes_ : 0;
  }
  void Disconnect() override { ShutDownConnectionWith(address_); }

  // Starts the read, the write or the end that is due.
  void Pump() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    if (finished_) return;
    if (wants_request_ && unwritten_bytes_ <= kUnwrittenBytesMax && !broken_ && end_.ok()) {
      wants_request_ = false;
      ReadRequest();
    }
    if (writing_) return;
    if (!broken_ && !outgoing_.empty()) {
      WriteOutgoing();
    } else if (broken_ || !end_.ok()) {
      finished_ = true;
      Finish(ToGrpc(broken_ ? Error(Reason::kCancelled, "the client has disconnected") : end_));
    }
  }

  void WriteOutgoing() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    std::vector<grpc::Slice> slices;
    std::size_t bytes = 0;
    do {
      bytes += outgoing_.front().message.size();
      written_portions_ += outgoing_.front().ends_portion ? 1 : 0;
      slices.push_back(SliceOwning(std::move(outgoing_.front().message)));
      outgoing_.pop_front();
    } while (!outgoing_.empty() &&
             bytes + outgoing_.front().message.size() <= WatchResponses::kMessageBytes);
    unwritten_bytes_ -= bytes;
    grpc::ByteBuffer message(slices.data(), slices.size());
    written_.Swap(&message);
    writing_ = true;
    ++writes_;
    StartWrite(&written_);
  }

  const std::string address_;
  // These three are set before gRPC gets the reactor.
  std::shared_ptr<WatchReactor> self_;
  CallAdmission admission_;
  std::shared_ptr<WatchSession> session_;

  Mutex mutex_;
  std::deque<Outgoing> outgoing_ ABSL_GUARDED_BY(mutex_);
  std::size_t unwritten_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  // The write in flight, while `writing_` is set.
  grpc::ByteBuffer written_ ABSL_GUARDED_BY(mutex_);
  std::size_t written_portions_ ABSL_GUARDED_BY(mutex_) = 0;
  std::uint64_t writes_ ABSL_GUARDED_BY(mutex_) = 0;
  Status end_ ABSL_GUARDED_BY(mutex_);
  bool wants_request_ ABSL_GUARDED_BY(mutex_) = false;
  bool writing_ ABSL_GUARDED_BY(mutex_) = false;
  bool broken_ ABSL_GUARDED_BY(mutex_) = false;
  bool finished_ ABSL_GUARDED_BY(mutex_) = false;
};

class WatchService final : public ServiceWithStream<v1::Watches, grpc::ByteBuffer> {
 public:
  WatchService(WatchSession::World world, RequestReader* reader, CallGate gate)
      : ServiceWithStream("Watch", reader), world_(std::move(world)), gate_(std::move(gate)) {}

  WatchReactorBase* OpenStream(StreamSource source) override {
    CallAdmission admission = gate_.AdmitStream<v1::WatchRequest>(*source.context);
    if (!admission.status.ok()) return new RefusedStream<WatchReactorBase>(admission.status);
    WatchSession::World world = world_;
    world.caller = admission.caller;
    const auto reactor = std::make_shared<WatchReactor>(source);
    reactor->Begin(std::move(world), std::move(admission));
    return reactor.get();
  }

 private:
  const WatchSession::World world_;
  const CallGate gate_;
};

}  // namespace

std::unique_ptr<grpc::Service> MakeWatchService(WatchSession::World world, RequestReader* reader,
                                                CallGate gate) {
  return std::make_unique<WatchService>(std::move(world), reader, std::move(gate));
}

}  // namespace flotilla
