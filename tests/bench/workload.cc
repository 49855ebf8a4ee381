#include "tests/bench/workload.h"

#include <algorithm>
#include <cmath>

#include "base/check.h"

namespace flotilla::bench {

std::uint64_t Zipf::DrawRank(Random& random) {
  constexpr double kExponent = 0.99;
  constexpr double kItems = 1e10;
  constexpr double kSum = 26.469;  // of 1 / i^kExponent over all items
  static const double second = std::pow(0.5, kExponent);
  static const double eta = (1 - std::pow(2 / kItems, 1 - kExponent)) / (1 - (1 + second) / kSum);
  const double unit = random.Unit();
  if (unit * kSum < 1 + second) return unit * kSum < 1 ? 0 : 1;
  return static_cast<std::uint64_t>(kItems * std::pow(eta * unit - eta + 1, 1 / (1 - kExponent)));
}

std::uint32_t Zipf::Draw(Random& random) const {
  constexpr std::uint64_t kGoldenRatio = 0x9e3779b97f4a7c15;
  return static_cast<std::uint32_t>(((DrawRank(random) + 1) * kGoldenRatio >> 32) % keys_);
}

struct Workload::Mix {
  enum class Keys : std::uint8_t { kUniform, kZipf, kLatest, kOwn };
  enum class Write : std::uint8_t { kUpdate, kInsert, kReadModifyWrite };

  std::string_view name;
  // The operations that `write_share` leaves.
  OpKind kind;
  Keys keys = Keys::kUniform;
  double write_share = 0;
  Write write = Write::kUpdate;
};

const Workload::Mix Workload::kMixes[] = {
    {"put", OpKind::kPut},
    {"get", OpKind::kGet},
    {"stale_get", OpKind::kStaleGet},
    {"session_get", OpKind::kSessionGet},
    {"any_get", OpKind::kAnyGet},
    {"mixed", OpKind::kGet, Mix::Keys::kUniform, 0.5},
    {"scan100", OpKind::kScan},
    {"cas", OpKind::kCas, Mix::Keys::kOwn},
    {"txn_if", OpKind::kTxnIf, Mix::Keys::kOwn},
    {"txn", OpKind::kTxn, Mix::Keys::kOwn},
    {"txn_one", OpKind::kTxnOne, Mix::Keys::kOwn},
    {"txn_two", OpKind::kTxnTwo, Mix::Keys::kOwn},
    {"ycsb_a", OpKind::kGet, Mix::Keys::kZipf, 0.5},
    {"ycsb_b", OpKind::kGet, Mix::Keys::kZipf, 0.05},
    {"ycsb_c", OpKind::kGet, Mix::Keys::kZipf},
    {"ycsb_d", OpKind::kGet, Mix::Keys::kLatest, 0.05, Mix::Write::kInsert},
    {"ycsb_e", OpKind::kScan, Mix::Keys::kZipf, 0.05, Mix::Write::kInsert},
    {"ycsb_f", OpKind::kGet, Mix::Keys::kZipf, 0.5, Mix::Write::kReadModifyWrite},
};

std::vector<std::string> Workload::Names() {
  std::vector<std::string> names;
  for (const Mix& mix : kMixes) names.emplace_back(mix.name);
  return names;
}

Workload::Workload(std::string_view name, std::uint32_t keys, std::uint32_t in_flight_max)
    : mix_(std::ranges::find(kMixes, name, &Mix::name)),
      keys_(keys),
      in_flight_max_(in_flight_max) {
  CHECK(mix_ != std::end(kMixes));
}

bool Workload::needs_own_keys() const { return mix_->keys == Mix::Keys::kOwn; }

std::uint32_t Workload::ExistingKey(Random& random) const {
  if (mix_->keys == Mix::Keys::kZipf) return Zipf(keys_).Draw(random);
  if (mix_->keys != Mix::Keys::kLatest) return static_cast<std::uint32_t>(random.Below(keys_));
  // The most recent inserts may not have completed.
  const std::uint32_t inserted = inserted_.load(std::memory_order_relaxed);
  const std::uint32_t existing = keys_ + inserted - std::min(inserted, in_flight_max_);
  return existing - 1 - static_cast<std::uint32_t>(Zipf::DrawRank(random) % existing);
}

Operation Workload::Next(Random& random) {
  const std::uint32_t key = ExistingKey(random);
  if (mix_->write_share > 0 && random.Chance(mix_->write_share)) {
    switch (mix_->write) {
      case Mix::Write::kUpdate:
        return {.kind = OpKind::kPut, .key = key};
      case Mix::Write::kInsert:
        return {.kind = OpKind::kPut, .key = keys_ + inserted_.fetch_add(1)};
      case Mix::Write::kReadModifyWrite:
        return {.kind = OpKind::kGet, .key = key, .then_put = true};
    }
  }
  if (mix_->kind != OpKind::kScan) return {.kind = mix_->kind, .key = key};
  const auto rows = std::min(keys_, mix_->keys == Mix::Keys::kZipf
                                        ? 1 + static_cast<std::uint32_t>(random.Below(kScanRows))
                                        : kScanRows);
  return {.kind = OpKind::kScan, .key = std::min(key, keys_ - rows), .argument = rows};
}

}  // namespace flotilla::bench
