#include "client/internal/policy/endpoint_list.h"

#include <algorithm>
#include <optional>
#include <utility>

namespace flotilla::client {

EndpointList::EndpointList(const std::vector<std::string>& configured) {
  for (const std::string& address : configured) {
    if (std::ranges::contains(entries_, address, &Entry::address)) continue;
    entries_.push_back({.address = address, .configured = true});
  }
}

void EndpointList::OnSuccess(const std::string& address) {
  // What failed during an outage gets a new chance at the next one.
  for (Entry& entry : entries_) {
    entry.failures = entry.address == address ? 0 : std::min<std::uint64_t>(entry.failures, 1);
  }
}

void EndpointList::OnFailure(const std::string& address) {
  // Several threads may report the same failure.
  if (address != current()) return;
  ++entries_[current_].failures;
  std::optional<std::size_t> best;
  const auto rank = [this](std::size_t i) {
    return std::pair(entries_[i].failures, !entries_[i].configured);
  };
  for (std::size_t step = 1; step < entries_.size(); ++step) {
    const std::size_t next = (current_ + step) % entries_.size();
    if (!best || rank(next) < rank(*best)) best = next;
  }
  current_ = best.value_or(current_);
}

void EndpointList::SetMembers(const std::vector<std::string>& addresses) {
  const std::string kept = current();
  std::erase_if(entries_, [&](const Entry& entry) {
    return !entry.configured && entry.address != kept &&
           !std::ranges::contains(addresses, entry.address);
  });
  for (const std::string& address : addresses) {
    if (address.empty() || std::ranges::contains(entries_, address, &Entry::address)) continue;
    entries_.push_back({.address = address, .failures = 1});
  }
  current_ = std::ranges::find(entries_, kept, &Entry::address) - entries_.begin();
}

}  // namespace flotilla::client
