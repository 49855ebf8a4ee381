// Tells ThreadSanitizer how gRPC orders its threads. Every program of the tsan preset links it.
//
// Debian's gRPC and Abseil are not instrumented, so whatever they hand from one thread to another
// would look like a race. These functions replace theirs, announce the handover and call the
// original. Without them, every report from one of gRPC's threads would have to be suppressed, and
// with it every race in an RPC handler.

#include <absl/synchronization/mutex.h>
#include <dlfcn.h>
#include <grpc/grpc.h>
#include <grpcpp/support/server_callback.h>

#include <memory>

// From <sanitizer/tsan_interface.h>, which clang-tidy's package lacks.
// NOLINTBEGIN(bugprone-reserved-identifier)
extern "C" void __tsan_acquire(void* address);
extern "C" void __tsan_release(void* address);
// NOLINTEND(bugprone-reserved-identifier)

namespace {

// The library's function of the same name as the caller.
template <class Function>
[[gnu::noinline]] Function* Original() {
  Dl_info caller{};
  dladdr(__builtin_return_address(0), &caller);
  return reinterpret_cast<Function*>(dlsym(RTLD_NEXT, caller.dli_sname));
}

}  // namespace

void absl::Mutex::Lock() ABSL_NO_THREAD_SAFETY_ANALYSIS {
  static auto* const original = Original<void(Mutex*)>();
  original(this);
  __tsan_acquire(this);
}

void absl::Mutex::Unlock() ABSL_NO_THREAD_SAFETY_ANALYSIS {
  static auto* const original = Original<void(Mutex*)>();
  __tsan_release(this);
  original(this);
}

void absl::CondVar::Wait(Mutex* mu) {
  static auto* const original = Original<void(CondVar*, Mutex*)>();
  __tsan_release(mu);
  original(this, mu);
  __tsan_acquire(mu);
}

bool absl::CondVar::WaitWithDeadline(Mutex* mu, absl::Time deadline) {
  static auto* const original = Original<bool(CondVar*, Mutex*, absl::Time)>();
  __tsan_release(mu);
  const bool timed_out = original(this, mu, deadline);
  __tsan_acquire(mu);
  return timed_out;
}

grpc_call_error grpc_call_start_batch(grpc_call* call, const grpc_op* ops, size_t nops, void* tag,
                                      void* reserved) {
  static auto* const original = Original<decltype(grpc_call_start_batch)>();
  __tsan_release(tag);
  return original(call, ops, nops, tag, reserved);
}

grpc_event grpc_completion_queue_next(grpc_completion_queue* cq, gpr_timespec deadline,
                                      void* reserved) {
  static auto* const original = Original<decltype(grpc_completion_queue_next)>();
  const grpc_event event = original(cq, deadline, reserved);
  if (event.type == GRPC_OP_COMPLETE) __tsan_acquire(event.tag);
  return event;
}

// Any of gRPC's threads may drop the slice's last reference.
grpc_slice grpc_slice_new_with_user_data(void* p, size_t len, void (*destroy)(void*),
                                         void* user_data) {
  struct Owner {
    void (*destroy)(void*);
    void* user_data;
  };
  static auto* const original = Original<decltype(grpc_slice_new_with_user_data)>();
  const auto destroy_owner = [](void* raw) {
    __tsan_acquire(raw);
    const std::unique_ptr<Owner> owner(static_cast<Owner*>(raw));
    owner->destroy(owner->user_data);
  };
  auto* const owner = new Owner{destroy, user_data};
  __tsan_release(owner);
  return original(p, len, destroy_owner, owner);
}

// The library may have dropped the last reference, and our reactions the others.
void grpc::internal::ServerCallbackCall::ScheduleOnDone(bool inline_ondone) {
  static auto* const original = Original<void(ServerCallbackCall*, bool)>();
  __tsan_acquire(&callbacks_outstanding_);
  original(this, inline_ondone);
}
