#include "client/internal/routing/routes.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/backoff.h"
#include "base/check.h"
#include "client/errors.h"

namespace flotilla::client {
namespace {

// Rest of an address that has failed: it grows with each failure.
constexpr Duration kRestMin = std::chrono::milliseconds(50);
constexpr Duration kRestMax = std::chrono::seconds(1);
// Members beyond this are not remembered; no group has as many.
constexpr std::size_t kPlacesMax = 256;

}  // namespace

Routes::Routes(const std::vector<std::string>& endpoints, Random random) : random_(random) {
  CHECK(!endpoints.empty()) << "a client needs at least one endpoint";
  for (const std::string& endpoint : endpoints) {
    if (Find(endpoint) != nullptr) continue;
    Place place;
    place.address = endpoint;
    place.endpoint = true;
    places_.push_back(std::move(place));
  }
  current_ = random_.Below(places_.size());
}

std::optional<std::string> Routes::ForLeader(MonoTime now) {
  if (!leader_.empty()) {
    const Place* leader = Find(leader_);
    if (leader != nullptr && Usable(*leader, now)) return leader_;
  }
  const auto found = NextUsable(current_, now);
  if (!found) return std::nullopt;
  current_ = *found;
  return places_[current_].address;
}

std::optional<std::string> Routes::ForGroup(GroupId group, MonoTime now) {
  const Place* const leader = LeaderOf(group);
  return leader != nullptr && Usable(*leader, now) ? leader->address : ForLeader(now);
}

const Routes::Place* Routes::LeaderOf(GroupId group) const {
  const auto leader = leaders_.find(group);
  if (leader == leaders_.end()) return nullptr;
  const auto at = std::ranges::find(places_, leader->second, &Place::node);
  return at == places_.end() ? nullptr : &*at;
}

bool Routes::Leads(GroupId group, NodeId node) {
  if (!node) return false;
  NodeId& leader = leaders_[group];
  if (leader == node) return false;
  leader = node;
  ++version_;
  return std::none_of(places_.begin(), places_.end(),
                      [&](const Place& place) { return place.node == node; });
}

void Routes::ForgetLeader(GroupId group) { version_ += leaders_.erase(group); }

void Routes::ForgetLeaders() {
  leaders_.clear();
  ++version_;
}

std::vector<std::string> Routes::Replicas(const std::vector<NodeId>* nodes, const std::string& zone,
                                          MonoTime now) const {
  std::vector<std::string> all;
  std::vector<std::string> near;
  for (const Place& place : places_) {
    const bool has = nodes == nullptr || std::ranges::find(*nodes, place.node) != nodes->end();
    if (!has || !Usable(place, now)) continue;
    all.push_back(place.address);
    if (!zone.empty() && place.zone == zone) near.push_back(place.address);
  }
  // Nodes may be known by other addresses than the directory's: any forwards.
  if (all.empty() && nodes != nullptr) return Replicas(nullptr, zone, now);
  return near.empty() ? all : near;
}

bool Routes::AnyBut(std::string_view address, MonoTime now) const {
  return std::any_of(places_.begin(), places_.end(), [&](const Place& place) {
    return place.address != address && (place.endpoint || place.was_up) && !place.cut_off &&
           Rested(place, now);
  });
}

MonoTime Routes::NextTry() const {
  MonoTime next = MonoTime::max();
  for (const Place& place : places_) {
    if (place.failures > 0) next = std::min(next, place.rests_until);
  }
  return next;
}

std::vector<std::string> Routes::ToDial(MonoTime now, bool untried) const {
  std::vector<std::string> addresses;
  for (const Place& place : places_) {
    const bool wanted = place.cut_off || (untried && !place.was_up);
    if (wanted && Rested(place, now)) addresses.push_back(place.address);
  }
  return addresses;
}

void Routes::Failed(const std::string& address, const Status& error, MonoTime now) {
  Declined(address, error, now);
  if (Place* const place = Find(address)) place->cut_off = true;
}

void Routes::WasOnlySilent(const std::string& address) {
  if (Place* const place = Find(address)) place->only_silent = true;
}

void Routes::Declined(const std::string& address, const Status& error, MonoTime now) {
  Place* place = Find(address);
  if (place == nullptr) return;
  ++place->failures;
  place->rests_until = now + BackoffPause(place->failures, kRestMin, kRestMax, random_);
  place->error = error;
  place->only_silent = false;
  if (leader_ == address) leader_.clear();
  ++version_;
}

void Routes::Worked(const std::string& address) {
  Place* const place = Find(address);
  if (place == nullptr) return;
  place->was_up = true;
  if (place->failures == 0) return;
  place->failures = 0;
  place->cut_off = false;
  place->only_silent = false;
  ++version_;
}

void Routes::LeaderIs(const std::string& address) {
  ++version_;
  leader_ = address;
  leader_node_ = NodeId();
  if (address.empty()) {
    current_ = (current_ + 1) % places_.size();
    return;
  }
  Add(address);
}

void Routes::Add(const std::string& address) {
  if (Find(address) != nullptr || places_.size() >= kPlacesMax) return;
  places_.emplace_back().address = address;
  ++version_;
}

bool Routes::Answered(NodeId node, const std::string& address) {
  if (!node || (node == leader_node_ && leader_ == address)) return false;
  leader_node_ = node;
  ++version_;
  const auto at = std::find_if(places_.begin(), places_.end(),
                               [&](const Place& place) { return place.node == node; });
  if (at == places_.end()) return true;
  // The user's spelling of an address serves as well as the cluster's.
  const Place* asked = Find(address);
  leader_ = asked != nullptr && asked->node == node ? address : at->address;
  return false;
}

void Routes::SetMembers(const std::vector<MemberAddress>& members) {
  ++version_;
  std::erase_if(places_, [&](const Place& place) {
    return !place.endpoint && std::none_of(members.begin(), members.end(), [&](const auto& member) {
      return member.address == place.address;
    });
  });
  // A node may have moved away from an endpoint.
  for (Place& place : places_) place.node = NodeId();
  for (const MemberAddress& member : members) {
    if (member.address.empty() || places_.size() >= kPlacesMax) continue;
    Place* place = Find(member.address);
    if (place == nullptr) {
      places_.emplace_back().address = member.address;
      place = &places_.back();
    }
    place->node = member.node;
    if (!member.zone.empty()) place->zone = member.zone;
    if (leader_node_ && member.node == leader_node_) leader_ = member.address;
  }
  current_ %= places_.size();
}

std::vector<MemberAddress> Routes::Members() const {
  std::vector<MemberAddress> members;
  for (const Place& place : places_) {
    if (place.node) {
      members.push_back({.node = place.node, .address = place.address, .zone = place.zone});
    }
  }
  return members;
}

Status Routes::Unreachable() const {
  std::string list;
  for (const Place& place : places_) {
    if (place.failures > 0 && IsAccessRefusal(place.error)) return place.error;
    if (!list.empty()) list += "; ";
    list += place.failures > 0 ? std::string(MessageOf(place.error)) : place.address;
  }
  return Error(Reason::kUnreachable, list);
}

Routes::Place* Routes::Find(std::string_view address) {
  const auto it = std::find_if(places_.begin(), places_.end(),
                               [&](const Place& place) { return place.address == address; });
  return it == places_.end() ? nullptr : &*it;
}

std::optional<std::size_t> Routes::NextUsable(std::size_t from, MonoTime now) const {
  for (std::size_t i = 0; i < places_.size(); ++i) {
    const std::size_t at = (from + i) % places_.size();
    if (Usable(places_[at], now)) return at;
  }
  return std::nullopt;
}

}  // namespace flotilla::client
