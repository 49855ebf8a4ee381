#include "shard/peers/link_table.h"

#include <algorithm>
#include <utility>

namespace flotilla {
namespace {

// Shorter than kSilenceMax, so that offers to relay to a dead node end before others need them.
constexpr Duration kRelayOfferAgeMax = std::chrono::milliseconds(900);

}  // namespace

void LinkTable::SetPeers(const std::set<NodeId>& peers, MonoTime now) {
  std::erase_if(links_, [&](const auto& link) { return !peers.contains(link.first); });
  for (const NodeId node : peers) links_.try_emplace(node, Link{.heard_at = now, .worked_at = now});
}

bool LinkTable::NoteHeard(NodeId node, MonoTime now) {
  const auto found = links_.find(node);
  if (found == links_.end()) return false;
  found->second.heard_at = now;
  return !std::exchange(found->second.connected, true) && !found->second.relay;
}

std::vector<LinkTable::RouteChange> LinkTable::NoteRelayed(NodeId node, NodeId relay,
                                                           MonoTime now) {
  const auto found = links_.find(node);
  if (found == links_.end() || found->second.connected || found->second.relay) return {};
  found->second.heard_at = std::min(found->second.heard_at, now - kSilenceMax);
  found->second.relay = relay;
  return {{.node = node, .old_relay = {}, .new_relay = relay}};
}

void LinkTable::NoteProbe(NodeId node, bool hears_us, std::set<NodeId> linked) {
  const auto found = links_.find(node);
  if (found == links_.end()) return;
  found->second.hears_us = hears_us;
  found->second.linked = std::move(linked);
}

void LinkTable::NoteSlowDisk(NodeId node, bool slow) {
  if (const auto found = links_.find(node); found != links_.end()) found->second.slow_disk = slow;
}

std::vector<LinkTable::RouteChange> LinkTable::NoteLost(NodeId node) {
  std::vector<RouteChange> changes;
  for (auto& [id, link] : links_) {
    if (id == node) link.connected = false;
    if (link.relay != node) continue;
    link.relay = NodeId();
    changes.push_back({.node = id, .old_relay = node, .new_relay = {}});
  }
  return changes;
}

bool LinkTable::Works(const Link& link, MonoTime now) {
  return link.hears_us && now - link.heard_at < kSilenceMax;
}

NodeId LinkTable::ChooseRelay(NodeId node, NodeId current, MonoTime now) const {
  NodeId chosen;
  for (const auto& [id, link] : links_) {
    if (id == node || !link.connected || !Works(link, now) || !link.linked.contains(node)) continue;
    if (!chosen || id == current) chosen = id;
  }
  return chosen;
}

std::vector<LinkTable::RouteChange> LinkTable::Update(MonoTime now, bool may_relay) {
  // While this process was paused it could hear nothing, which says nothing about the links.
  if (now > updated_at_ && now - updated_at_ > 2 * kProbePeriod) {
    for (auto& [node, link] : links_) {
      link.heard_at = std::min(now, link.heard_at + (now - updated_at_));
    }
  }
  updated_at_ = now;
  std::vector<RouteChange> changes;
  for (auto& [node, link] : links_) {
    const bool works = Works(link, now);
    if (works) link.worked_at = now;
    const NodeId relay = works || !may_relay ? NodeId() : ChooseRelay(node, link.relay, now);
    if (relay == link.relay) continue;
    changes.push_back({.node = node, .old_relay = link.relay, .new_relay = relay});
    link.relay = relay;
  }
  return changes;
}

NodeId LinkTable::RelayOf(NodeId node) const {
  const auto found = links_.find(node);
  return found == links_.end() ? NodeId() : found->second.relay;
}

bool LinkTable::Hears(NodeId node, MonoTime now) const {
  const auto found = links_.find(node);
  return found != links_.end() && now - found->second.heard_at < kSilenceMax;
}

bool LinkTable::MostDisksAreSlow(bool own_is_slow, MonoTime now) const {
  int margin = own_is_slow ? 1 : -1;
  for (const auto& [node, link] : links_) {
    if (Hears(node, now)) margin += link.slow_disk ? 1 : -1;
  }
  return margin > 0;
}

std::set<NodeId> LinkTable::Linked(MonoTime now) const {
  std::set<NodeId> linked;
  for (const auto& [node, link] : links_) {
    if (link.connected && link.hears_us && now - link.heard_at < kRelayOfferAgeMax) {
      linked.insert(node);
    }
  }
  return linked;
}

std::vector<LinkStatus> LinkTable::Statuses(MonoTime now) const {
  std::vector<LinkStatus> statuses;
  for (const auto& [node, link] : links_) {
    statuses.push_back(
        {.node = node,
         .broken_for = Works(link, now) ? Duration(0) : std::max(now - link.worked_at, Duration(1)),
         .relay = link.relay,
         .heard = Hears(node, now)});
  }
  return statuses;
}

}  // namespace flotilla
