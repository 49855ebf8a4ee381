// SendQueue: the ids of the calls that wait to be sent, before and after an address is chosen.
//
//   unrouted ──▶ one queue for each address ──▶ batches
//       ▲                   │
//       └──── Unroute() ◀───┘
//
// Calls to one address keep their order. An id may name a call that has ended since, so readers
// skip those. Not synchronized.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <string>

namespace flotilla::client {

class SendQueue {
 public:
  using Ids = std::deque<std::uint64_t>;

  Ids& unrouted() { return unrouted_; }
  // The reference is valid until Unroute().
  Ids& To(const std::string& address) { return routed_[address]; }
  std::size_t CountTo(const std::string& address) const {
    const auto found = routed_.find(address);
    return found == routed_.end() ? 0 : found->second.size();
  }

  // Puts all routed calls back, ahead of the unrouted ones, because another address may now be
  // right for them.
  void Unroute() {
    for (auto it = routed_.rbegin(); it != routed_.rend(); ++it) {
      unrouted_.insert(unrouted_.begin(), it->second.begin(), it->second.end());
    }
    routed_.clear();
  }
  // All calls have been routed by this Routes::version().
  void MarkRouted(std::uint64_t routes_version) { routes_version_ = routes_version; }
  void UnrouteIfStale(std::uint64_t routes_version) {
    if (routes_version != routes_version_) Unroute();
  }

  // Calls `send(address, ids)` for each address. `send` returns whether it sent anything. The next
  // round begins after the last address that did, so that none starves when not all calls fit.
  template <class Send>
  void ServeRoundRobin(Send send) {
    const auto serve = [&](auto from, auto to) {
      for (; from != to; ++from) {
        if (send(from->first, from->second)) last_served_ = from->first;
      }
    };
    const auto first = routed_.upper_bound(last_served_);
    serve(first, routed_.end());
    serve(routed_.begin(), first);
  }

 private:
  Ids unrouted_;
  std::map<std::string, Ids> routed_;
  std::uint64_t routes_version_ = 0;
  std::string last_served_;
};

}  // namespace flotilla::client
