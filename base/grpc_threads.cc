#include "base/grpc_threads.h"

#include <grpc/support/cpu.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/grpcpp.h>
#include <grpcpp/version_info.h>

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <mutex>
#include <thread>
#include <utility>

namespace flotilla {
namespace {

// With more cores there are more than two threads.
constexpr unsigned kCoresMax = 5;
// Well before the second after which a thread sleeps.
constexpr std::chrono::milliseconds kPulse(500);

// One that keeps a thread: with two of them none would be left.
std::atomic<bool> one_is_kept = false;

}  // namespace

// Calls to nowhere, which fail at once: their callbacks are what matters.
class GrpcThreads::Calls {
 public:
  Calls() {
    Make([this, creator = std::this_thread::get_id()] {
      const bool fit = gpr_cpu_num_cores() <= kCoresMax && std::this_thread::get_id() != creator;
      if (!fit || one_is_kept.exchange(true)) return;
      KeepThread();
      one_is_kept = false;
    });
  }
  ~Calls() {
    std::unique_lock lock(mutex_);
    over_ = true;
    changed_.notify_all();
    changed_.wait(lock, [this] { return open_ == 0; });
  }

 private:
  struct Call {
    grpc::ClientContext context;
    grpc::ByteBuffer request;
    grpc::ByteBuffer response;
  };

  template <class Callback>
  void Make(Callback callback) {
    {
      const std::lock_guard lock(mutex_);
      ++open_;
    }
    auto call = std::make_shared<Call>();
    const grpc::Slice nothing("");
    call->request = grpc::ByteBuffer(&nothing, 1);
    Call& made = *call;
    stub_.UnaryCall(&made.context, "/flotilla/Nothing", {}, &made.request, &made.response,
                    [this, call = std::move(call), callback](const grpc::Status&) mutable {
                      callback();
                      call.reset();
                      const std::lock_guard lock(mutex_);
                      if (--open_ == 0) changed_.notify_all();
                    });
  }

  void KeepThread() {
    std::unique_lock lock(mutex_);
    while (!changed_.wait_for(lock, kPulse, [this] { return over_; })) {
      lock.unlock();
      Make([] {});
      lock.lock();
    }
  }

  grpc::GenericStub stub_{grpc::CreateChannel("", nullptr)};
  std::mutex mutex_;
  std::condition_variable changed_;
  int open_ = 0;
  bool over_ = false;
};

bool GrpcThreads::AreNeeded() { return GRPC_CPP_VERSION_MAJOR == 1 && GRPC_CPP_VERSION_MINOR < 80; }

GrpcThreads::GrpcThreads() : calls_(AreNeeded() ? std::make_unique<Calls>() : nullptr) {}

GrpcThreads::~GrpcThreads() = default;

}  // namespace flotilla
