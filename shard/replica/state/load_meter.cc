#include "shard/replica/state/load_meter.h"

#include <algorithm>
#include <chrono>
#include <map>
#include <string_view>
#include <utility>

#include "kv/format/prefix_boundary.h"
#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

constexpr std::size_t kSampleMax = 256;
constexpr std::size_t kSampleMin = 64;
// Of so many requests one is looked at.
constexpr std::uint64_t kEvery = 64;
constexpr double kNewest = 0.3;  // its weight in what is smoothed
constexpr double kNothing = 0.01;

}  // namespace

void LoadMeter::Count(const std::vector<Ticket>& tickets) {
  std::uint64_t requests = 0;
  std::uint64_t writes = 0;
  std::uint64_t bytes = 0;
  for (const Ticket& ticket : tickets) {
    // The follower that asks counts its reads.
    if (std::holds_alternative<SnapshotIndexCall>(ticket.request().call)) continue;
    ++requests;
    if (!ticket.is_write()) continue;
    ++writes;
    bytes += ticket.command().size();
  }
  new_bytes_ += bytes;
  const std::uint64_t before = writes_.fetch_add(writes) + reads_.fetch_add(requests - writes);
  if (before / kEvery == (before + requests) / kEvery) return;
  std::string key = LoadSampleKeyOf(tickets[before % tickets.size()].request());
  if (key.empty()) return;
  std::lock_guard lock(mutex_);
  if (sample_.size() < kSampleMax) {
    sample_.push_back(std::move(key));
  } else {
    sample_[next_++ % kSampleMax] = std::move(key);
  }
}

LoadMeter::Load LoadMeter::Take(Duration since_last, Duration apply_time) {
  const double seconds = InSeconds(since_last);
  const auto smooth = [seconds](double& rate, auto count) {
    rate += kNewest * (static_cast<double>(count) / seconds - rate);
    if (count == 0 && rate < kNothing) rate = 0;
    return rate;
  };
  Load load;
  const Totals before = std::exchange(taken_, totals());
  load.reads_per_s = smooth(reads_per_s_, taken_.reads - before.reads);
  load.writes_per_s = smooth(writes_per_s_, taken_.writes - before.writes);
  smooth(write_load_.bytes_per_s, new_bytes_.exchange(0));
  smooth(write_load_.apply_share, InSeconds(apply_time - std::exchange(apply_time_, apply_time)));
  if (load.writes_per_s >= 1) load.write_load = write_load_;
  if (load.reads_per_s + load.writes_per_s == 0) return load;
  std::vector<std::string> sample;
  {
    std::lock_guard lock(mutex_);
    sample = sample_;
  }
  if (sample.size() < kSampleMin) return load;
  std::sort(sample.begin(), sample.end());
  const std::string& middle = sample[sample.size() / 2];
  const auto below = static_cast<std::size_t>(
      std::lower_bound(sample.begin(), sample.end(), middle) - sample.begin());
  std::string boundary = kv::PrefixBoundaryIn(sample);
  if (boundary != middle || below >= sample.size() / 4) load.median = std::move(boundary);
  return load;
}

LoadMeter::TopKey LoadMeter::FindTopKey() {
  constexpr std::size_t kLatest = 32;
  const std::lock_guard lock(mutex_);
  if (sample_.size() < kLatest) return {};
  std::map<std::string_view, int> counts;
  for (std::size_t back = 1; back <= kLatest; ++back) {
    ++counts[sample_[(next_ + sample_.size() - back) % sample_.size()]];
  }
  const auto top = std::ranges::max_element(counts, {}, [](const auto& one) { return one.second; });
  return {std::string(top->first), static_cast<double>(top->second) / kLatest};
}

}  // namespace flotilla
