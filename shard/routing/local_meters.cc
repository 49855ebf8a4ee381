#include "shard/routing/local_meters.h"

#include <fmt/format.h>

#include "shard/directory/tenancy.h"

namespace flotilla {
namespace {

bool NeedsMeter(const KeyspaceDescriptor* keyspace) {
  return keyspace != nullptr && IsMetered(*keyspace);
}

}  // namespace

LocalMeters::Meter& LocalMeters::MeterOf(const DirectoryImage& image,
                                         const KeyspaceDescriptor& keyspace) {
  if (meters_.size() > 2 * image.keyspaces().size())
    std::erase_if(meters_, [&](const auto& one) { return !image.FindKeyspace(one.first); });
  return meters_[keyspace.name];
}

bool LocalMeters::IsMetered(kv::KeyspaceId keyspace) const {
  return NeedsMeter(directory_->image()->Find(keyspace));
}

Status LocalMeters::CountRequest(kv::KeyspaceId keyspace) {
  const std::shared_ptr<const DirectoryImage> image = directory_->image();
  const KeyspaceDescriptor* const found = image->Find(keyspace);
  if (!NeedsMeter(found)) return absl::OkStatus();
  const auto per_second = static_cast<double>(found->quota.requests_per_second);
  {
    const MutexLock lock(mutex_);
    Meter& meter = MeterOf(*image, *found);
    if (per_second == 0 || meter.rate.Take({per_second, per_second}, clock_->Now())) {
      ++meter.requests;
      return absl::OkStatus();
    }
  }
  return Error(Reason::kLimitExceeded,
               fmt::format("keyspace {} may get {} requests per second on this node: slow down",
                           found->name, found->quota.requests_per_second));
}

// It also counts without a quota, so that a later one finds the watches that are open.
StatusOr<KeyspaceMeters::WatchSlot> LocalMeters::OpenWatch(kv::KeyspaceId keyspace) {
  const std::shared_ptr<const DirectoryImage> image = directory_->image();
  const KeyspaceDescriptor* const found = image->Find(keyspace);
  if (found == nullptr) return WatchSlot();
  const MutexLock lock(mutex_);
  const WatchSlot& watches = MeterOf(*image, *found).watches;
  if (found->quota.watches == 0 || watches.use_count() <= found->quota.watches) return watches;
  return Error(Reason::kLimitExceeded,
               fmt::format("keyspace {} has reached its quota of {} watches on this node",
                           found->name, found->quota.watches));
}

void LocalMeters::CountRefusal(kv::KeyspaceId keyspace) {
  const std::shared_ptr<const DirectoryImage> image = directory_->image();
  const KeyspaceDescriptor* const found = image->Find(keyspace);
  if (!NeedsMeter(found)) return;
  const MutexLock lock(mutex_);
  ++MeterOf(*image, *found).refused;
}

std::map<std::string, KeyspaceUse> LocalMeters::Uses() const {
  const std::shared_ptr<const DirectoryImage> image = directory_->image();
  std::map<std::string, KeyspaceUse> uses;
  const MutexLock lock(mutex_);
  for (const auto& [name, meter] : meters_) {
    if (!NeedsMeter(image->FindKeyspace(name))) continue;
    uses[name] = {.requests = meter.requests,
                  .refused = meter.refused,
                  .watches = static_cast<std::uint64_t>(meter.watches.use_count() - 1)};
  }
  return uses;
}

}  // namespace flotilla
