#include "tests/sim/loads/recipe_load.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "client/locks.h"
#include "client/watch.h"

namespace flotilla::sim {
namespace {

constexpr char kRecipeLock[] = "recipe";
constexpr Duration kRecipeTtl = std::chrono::seconds(4);
constexpr std::uint64_t kRecipeHoldMsMax = 3'000;
constexpr Duration kRecipePause = std::chrono::milliseconds(100);
constexpr int kRecipeEndSecondsMax = 120;

}  // namespace

RecipeLoad::RecipeLoad(SimNetwork* network, SimCluster* cluster, std::vector<std::string> endpoints,
                       std::uint64_t seed)
    : loop_(&network->loop()), options_{.endpoints = std::move(endpoints)} {
  for (int i = 0; i < kClients; ++i) {
    const auto world =
        std::make_shared<SimClientWorld>(network, cluster, IdOf(i), seed * kClients + i);
    worlds_.push_back(world);
    threads_.push_back(world->StartThread(
        "main", [this, world, i] { i == kClients - 1 ? Observe(world) : Contend(world); }));
  }
}

RecipeLoad::~RecipeLoad() {
  contenders_end_.request_stop();
  observer_end_.request_stop();
  const auto idle = [](const auto& world) { return world->idle(); };
  for (int i = 0; i < kRecipeEndSecondsMax && !std::ranges::all_of(worlds_, idle); ++i) {
    loop_->RunFor(std::chrono::seconds(1));
  }
  // The nodes learn of the closed calls.
  loop_->RunFor(std::chrono::seconds(1));
}

std::size_t RecipeLoad::unobserved() const {
  return std::ranges::count_if(tokens_,
                               [this](std::uint64_t token) { return !observed_.contains(token); });
}

void RecipeLoad::Fail(const std::string& failure) {
  if (failure_.empty()) failure_ = failure;
}

void RecipeLoad::Contend(const std::shared_ptr<SimClientWorld>& world) {
  const auto leases = client::Leases::CreateIn(world, options_).value();
  const auto locks = client::Locks::CreateIn(world, options_).value();
  while (world->PauseUntil(world->Now() + kRecipePause, contenders_end_.get_token())) {
    if (!observing_) continue;
    const StatusOr<client::Lease> lease = leases->Grant(kRecipeTtl);
    if (!lease.ok()) continue;
    {
      const client::LeaseKeeper keeper(*leases, *lease);
      const auto lock = locks->Acquire(kRecipeLock, lease->id, {.stop = keeper.lost()});
      if (lock.ok()) Hold(*world, keeper, lock->fence.token);
      lost_leases_ += !keeper.status().ok();
    }
    leases->Revoke(lease->id).IgnoreError();
  }
}

void RecipeLoad::Hold(SimClientWorld& world, const client::LeaseKeeper& keeper,
                      std::uint64_t token) {
  // The response may have come after the lease had ended.
  if (!keeper.status().ok()) return;
  for (const client::LeaseKeeper* other : holders_) {
    if (other->status().ok()) Fail(fmt::format("token {} acquired a lock that was held", token));
  }
  if (!tokens_.empty() && token <= *tokens_.rbegin()) {
    Fail(fmt::format("token {} acquired the lock after token {}", token, *tokens_.rbegin()));
  }
  tokens_.insert(token);
  holders_.insert(&keeper);
  world.PauseUntil(world.Now() + std::chrono::milliseconds(world.NewSeed() % kRecipeHoldMsMax),
                   keeper.lost());
  holders_.erase(&keeper);
}

void RecipeLoad::Observe(const std::shared_ptr<SimClientWorld>& world) {
  const auto watch = client::Watch::OpenIn(
      world, options_, {.prefix = kRecipeLock, .stop = observer_end_.get_token()});
  observing_ = true;
  StatusOr<client::WatchBatch> batch = watch.ok() ? (*watch)->Next() : watch.status();
  for (; batch.ok(); batch = (*watch)->Next()) {
    for (const client::WatchEvent& event : batch->events) {
      if (event.kind != client::WatchEvent::Kind::kPut) continue;
      const std::uint64_t token = event.timestamp.value();
      if (!observed_.empty() && token <= *observed_.rbegin()) {
        Fail(fmt::format("the watch reported token {} after {}", token, *observed_.rbegin()));
      }
      observed_.insert(token);
    }
  }
  if (!observer_end_.stop_requested())
    Fail(fmt::format("the watch ended: {}", MessageOf(batch.status())));
}

}  // namespace flotilla::sim
