#include "shard/datadir/lease_promise.h"

#include <absl/strings/numbers.h>
#include <rocksdb/file_system.h>
#include <spdlog/fmt/fmt.h>

#include <chrono>
#include <cstdint>
#include <optional>
#include <utility>

#include "shard/datadir/small_file.h"

namespace flotilla {
namespace {

// Assumed when the file exists but cannot be read: far longer than a usual election timeout.
constexpr Duration kUnknownPromise = std::chrono::seconds(10);

constexpr char kPromiseFile[] = "LEASE_PROMISE";

std::string PromisePath(const LeasePromise::World& world) {
  return world.directory + "/" + kPromiseFile;
}

// The file holds milliseconds as one decimal line. Nothing if it is unreadable.
std::optional<Duration> LoadPromise(const LeasePromise::World& world) {
  const std::string path = PromisePath(world);
  if (world.files->FileExists(path, rocksdb::IOOptions(), nullptr).IsNotFound()) return Duration(0);
  std::string text;
  std::uint32_t ms = 0;
  if (!rocksdb::ReadFileToString(world.files.get(), path, &text).ok() || !text.ends_with('\n') ||
      !absl::SimpleAtoi(text, &ms)) {
    return std::nullopt;
  }
  return std::chrono::milliseconds(ms);
}

Status StorePromise(const LeasePromise::World& world, std::chrono::milliseconds promise) {
  return ReplaceSmallFile(*world.files, world.directory, kPromiseFile,
                          fmt::format("{}\n", promise.count()));
}

}  // namespace

LeasePromise::LeasePromise(Duration wanted, World world)
    : world_(std::make_shared<const World>(std::move(world))) {
  const auto own = std::chrono::ceil<std::chrono::milliseconds>(wanted);
  const std::optional<Duration> loaded = LoadPromise(*world_);
  const Duration earlier = loaded.value_or(kUnknownPromise);
  if (!loaded) {
    world_->logger->warn(
        "cannot read {}: this node will not vote for {} s, and will then rewrite the file",
        PromisePath(*world_), InSeconds(earlier));
  }
  earlier_promises_end_ = world_->clock->Now() + earlier;
  if (own > earlier) {
    const Status stored = StorePromise(*world_, own);
    recorded_ = stored.ok();
    if (!recorded_) {
      world_->logger->warn("this node does not support leader leases until it is restarted: {}",
                           MessageOf(stored));
    }
  } else if (own < earlier) {
    world_->disk->After(earlier, [weak = std::weak_ptr<const World>(world_), own] {
      const std::shared_ptr<const World> alive = weak.lock();
      // If this fails the longer time stays, and the next start waits for it once more.
      if (alive) StorePromise(*alive, own).IgnoreError();
    });
  }
}

void LeasePromise::ApplyTo(raft::GroupOptions& options) const {
  options.core.promises = recorded_;
  const Duration left = earlier_promises_end_ - world_->clock->Now();
  // One tick for the remainder, and one because the first tick may come at once.
  if (left > Duration(0)) options.core.promised_ticks = static_cast<int>(left / options.tick) + 2;
}

}  // namespace flotilla
