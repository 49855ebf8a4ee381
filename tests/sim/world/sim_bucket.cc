#include "tests/sim/world/sim_bucket.h"

#include <utility>
#include <vector>

namespace flotilla::sim {

class SimBucket::Connection final : public archive::ObjectStore {
 public:
  explicit Connection(SimBucket* bucket) : bucket_(bucket) {}

  void Put(std::string name, Bytes data, UniqueFunction<void(Status)> done) override {
    Later<Status>(std::move(done), [bucket = bucket_, name, data] {
      if (bucket->capacity_ != UINT64_MAX && bucket->bytes() + data.size() > bucket->capacity_) {
        return Error(Reason::kDestinationFull, "the bucket is full");
      }
      bucket->objects_[name] = data.view();
      return absl::OkStatus();
    });
  }
  void Get(std::string name, UniqueFunction<void(StatusOr<Bytes>)> done) override {
    Later<StatusOr<Bytes>>(std::move(done), [bucket = bucket_, name]() -> StatusOr<Bytes> {
      const auto found = bucket->objects_.find(name);
      if (found == bucket->objects_.end()) return Error(Reason::kBackupNotFound, name);
      return Bytes(found->second);
    });
  }
  void List(std::string folder, std::size_t limit,
            UniqueFunction<void(StatusOr<std::vector<archive::ObjectInfo>>)> done) override {
    Later<StatusOr<std::vector<archive::ObjectInfo>>>(
        std::move(done), [bucket = bucket_, folder, limit] {
          std::vector<archive::ObjectInfo> listed;
          for (const auto& [name, data] : bucket->objects_) {
            if (name.starts_with(folder) && listed.size() < limit)
              listed.push_back({name, data.size()});
          }
          return listed;
        });
  }
  void Delete(std::string name, UniqueFunction<void(Status)> done) override {
    Later<Status>(std::move(done), [bucket = bucket_, name] {
      bucket->objects_.erase(name);
      return absl::OkStatus();
    });
  }
  void Cancel() override { cancelled_ = true; }

 private:
  template <class Result, class Effect>
  void Later(UniqueFunction<void(Result)> done, Effect effect) {
    constexpr std::uint32_t kBucketEvent = 61;
    if (cancelled_) return done(Error(Reason::kCancelled, "the connection is closed"));
    Random& random = bucket_->random_;
    const bool fails = random.Chance(bucket_->failure_chance_);
    const bool acts = !fails || random.Chance(0.5);
    const MonoTime at =
        bucket_->loop_->now() + std::chrono::microseconds(random.Between(100, 5'000));
    bucket_->loop_->At(at, kNoProcess, kBucketEvent, [=, done = std::move(done)]() mutable {
      if (!fails) return done(effect());
      if (acts) Result(effect()).IgnoreError();
      done(Error(Reason::kDestinationUnavailable, "the bucket does not respond"));
    });
  }

  SimBucket* const bucket_;
  bool cancelled_ = false;
};

std::shared_ptr<archive::ObjectStore> SimBucket::Open() {
  return std::make_shared<Connection>(this);
}

std::uint64_t SimBucket::bytes() const {
  std::uint64_t total = 0;
  for (const auto& [name, data] : objects_) total += data.size();
  return total;
}

}  // namespace flotilla::sim
