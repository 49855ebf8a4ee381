#include "node/lease/lease_host.h"

#include <algorithm>
#include <utility>

#include "base/gathering_strand.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

// Calls that wait for a lock count too.
constexpr std::size_t kOpenLeaseCallsMax = 100'000;

}  // namespace

LeaseHost::LeaseHost(const World& world)
    : client_(world.client),
      duty_(world.duty),
      strand_(std::make_unique<GatheringStrand>(world.executor->NewStrand("leases"))),
      monitor_calls_(
          {.client = client_,
           .calls = world.calls,
           .strand = strand_.get(),
           .voters = world.directory_voters,
           .serve =
               [this](const MonitorCalls::Request& request) { return monitor_.Serve(request); }}),
      store_({.client = client_,
              .monitors = &monitor_calls_,
              .transactions = {.transactions = world.transactions,
                               .gateway = client_->gateway(),
                               .timers = strand_.get(),
                               .clock = &client_->clock(),
                               .image = [client = client_] { return client->image(); }},
              .change = world.change_directory,
              .seed = world.seed}),
      locks_({.client = client_, .strand = strand_.get(), .feeds = world.feeds, .store = &store_}),
      monitor_({.client = client_,
                .scope = &scope_,
                .feeds = world.feeds,
                .store = &store_,
                .duty = duty_}),
      scope_(strand_.get()) {}

template <class Result>
Task<> LeaseHost::Respond(Task<Result> task, UniqueFunction<void(Result)> done) {
  Result result = co_await std::move(task);
  --open_calls_;
  done(std::move(result));
}

template <class Result>
void LeaseHost::Run(Task<Result> task, UniqueFunction<void(Result)> done) {
  strand_->Post([this, task = std::move(task), done = std::move(done)]() mutable {
    if (scope_.stopping()) return done(StoppingError());
    if (open_calls_ == kOpenLeaseCallsMax) {
      return done(Error(Reason::kOverloaded,
                        "the node has too many open calls for leases and locks: try another node"));
    }
    ++open_calls_;
    scope_.Spawn(Respond(std::move(task), std::move(done)));
  });
}

void LeaseHost::Grant(LeaseInfo lease, MonoTime deadline, Done<LeaseInfo> done) {
  Run(store_.Grant(std::move(lease), deadline), std::move(done));
}

void LeaseHost::KeepAlive(std::vector<LeaseId> ids, LeaseCaller caller,
                          Done<std::vector<Duration>> done) {
  Done<std::vector<Duration>> count = [this, done = std::move(done)](
                                          StatusOr<std::vector<Duration>> ttls) mutable {
    if (ttls.ok()) {
      renewed_ += ttls->size() - static_cast<std::size_t>(std::ranges::count(*ttls, Duration(0)));
    }
    done(std::move(ttls));
  };
  Run(store_.KeepAlive(std::move(ids), std::move(caller)), std::move(count));
}

void LeaseHost::Revoke(LeaseId id, LeaseCaller caller, UniqueFunction<void(Status)> done) {
  Run(store_.Revoke(id, std::move(caller)), std::move(done));
}

void LeaseHost::Inspect(LeaseId id, bool with_keys, LeaseCaller caller, Done<LeaseInfo> done) {
  Run(store_.Inspect(id, with_keys, std::move(caller)), std::move(done));
}

void LeaseHost::List(LeaseId after, std::uint32_t limit, LeaseCaller caller, Done<LeasePage> done) {
  Run(store_.List(after, limit, std::move(caller)), std::move(done));
}

LeaseStats LeaseHost::stats() const {
  return {.timed = monitor_.timed(), .renewed = renewed_.load(), .expired = monitor_.expired()};
}

NamedLocks::Interrupt LeaseHost::Acquire(AcquireRequest request, Done<AcquireResult> done) {
  const auto wait = std::make_shared<LockQueues::Wait>();
  Run(locks_.Acquire(std::move(request), wait), std::move(done));
  return [wait] { wait->Cancel(); };
}

void LeaseHost::Release(LockName lock, LeaseId lease, Timestamp token, MonoTime deadline,
                        Done<bool> done) {
  Run(locks_.Release(std::move(lock), lease, token, deadline), std::move(done));
}

void LeaseHost::Describe(LockName lock, Timestamp as_of, MonoTime deadline, Done<LockQueue> done) {
  Run(locks_.Describe(std::move(lock), as_of, deadline), std::move(done));
}

void LeaseHost::Poll() {
  if (monitor_.running()) return;
  const std::shared_ptr<const DirectoryImage> image = client_->image();
  const KeyspaceDescriptor* const leases = image->FindKeyspace(kLeaseKeyspaceName);
  if (leases == nullptr || duty_() == LeaseMonitor::Duty::kNone) return;
  strand_->Post([this, id = leases->id] { monitor_.Start(id); });
}

void LeaseHost::Stop(Closure done) {
  strand_->Post([this, done = std::move(done)]() mutable { scope_.Stop(std::move(done)); });
}

}  // namespace flotilla
