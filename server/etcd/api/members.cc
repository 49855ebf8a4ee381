#include "server/etcd/api/members.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "shard/directory/job_edits.h"

namespace flotilla::etcd {
namespace {

constexpr Duration kFirstPublishPeriod = std::chrono::milliseconds(50);
constexpr Duration kPublishPeriod = std::chrono::seconds(1);

std::string DefaultNameOf(NodeId node) { return fmt::format("node-{}", node.value()); }

pb::Member MemberOfEntry(const internal::RosterEntry& entry) {
  pb::Member member;
  member.set_id(entry.alias() != 0 ? entry.alias() : entry.node_id());
  member.set_name(entry.name());
  *member.mutable_peerurls() = entry.peer_urls();
  *member.mutable_clienturls() = entry.client_urls();
  member.set_islearner(entry.learner());
  return member;
}

std::optional<pb::Member> MemberOfNode(const Node& node, const DirectoryImage& image,
                                       const NodeRecord& record, const gossip::Member* heard) {
  const gossip::Profile* const profile = heard == nullptr ? nullptr : heard->profile.get();
  const bool has_label = profile != nullptr && profile->labels.contains(kClientUrlLabel);
  const internal::RosterEntry* const entry = FindRosterEntry(image, record.node);
  // An announced node stays a member, so that it can be promoted and removed.
  if (!has_label && (entry == nullptr || (profile != nullptr && entry->alias() == 0)))
    return std::nullopt;
  pb::Member member = entry == nullptr ? pb::Member() : MemberOfEntry(*entry);
  member.set_id(MemberIdOf(image, record.node));
  member.set_islearner(IsLearner(image, record.node));
  // The entries of a fork come from the original cluster.
  if (entry != nullptr && entry->address() != node.AddressForClients(record.node, record.address)) {
    member.clear_clienturls();
    member.clear_peerurls();
  }
  // Gossip serves until the node has published itself.
  if (!has_label || !member.clienturls().empty()) return member;
  const std::string& url = profile->labels.at(kClientUrlLabel);
  if (member.name().empty()) member.set_name(DefaultNameOf(record.node));
  member.add_clienturls(url);
  if (member.peerurls().empty()) {
    member.add_peerurls(fmt::format("{}://{}", url.substr(0, url.find(':')), profile->address));
  }
  return member;
}

void Describe(const MemberProfile& profile, bool disk_full, internal::RosterEntry& entry) {
  // An operator's URLs stay until the node moves, or changes to or from TLS.
  const std::string scheme = profile.peer_url.substr(0, profile.peer_url.find('/'));
  const bool moved = entry.address() != profile.address || entry.peer_urls().empty();
  if (moved ||
      (entry.peer_urls_size() == 1 && entry.peer_urls(0).ends_with("/" + profile.address) &&
       !entry.peer_urls(0).starts_with(scheme))) {
    entry.clear_peer_urls();
    entry.add_peer_urls(profile.peer_url);
  }
  entry.set_address(profile.address);
  entry.set_name(profile.name.empty() ? DefaultNameOf(NodeId(entry.node_id())) : profile.name);
  entry.mutable_client_urls()->Assign(profile.client_urls.begin(), profile.client_urls.end());
  entry.set_disk_full(disk_full);
}

}  // namespace

std::uint64_t MemberIdOf(const DirectoryImage& image, NodeId node) {
  const internal::RosterEntry* const entry = FindRosterEntry(image, node);
  return entry != nullptr && entry->alias() != 0 ? entry->alias() : node.value();
}

NodeId NodeOfMember(const DirectoryImage& image, std::uint64_t id) {
  for (const auto& [node, record] : image.nodes()) {
    if (MemberIdOf(image, node) == id && !HasLeft(image, record)) return node;
  }
  return {};
}

std::vector<pb::Member> MembersOf(const Node& node, const DirectoryImage& image) {
  const std::shared_ptr<const gossip::GossipView> gossip = node.GossipView();
  std::vector<pb::Member> members;
  for (const auto& [id, record] : image.nodes()) {
    if (HasLeft(image, record)) continue;
    if (auto member = MemberOfNode(node, image, record, gossip->Find(id)))
      members.push_back(*std::move(member));
  }
  for (const internal::RosterEntry& entry : RosterOf(image).entries()) {
    if (entry.node_id() == 0) members.push_back(MemberOfEntry(entry));
  }
  std::ranges::sort(members, {}, &pb::Member::id);
  return members;
}

internal::RosterEntry& EntryOf(internal::Roster& roster, const DirectoryImage& image, NodeId node) {
  for (internal::RosterEntry& entry : *roster.mutable_entries()) {
    if (entry.node_id() == node.value()) return entry;
  }
  internal::RosterEntry& added = *roster.add_entries();
  added.set_node_id(node.value());
  if (const NodeRecord* const record = image.Find(node)) added.set_address(record->address);
  return added;
}

Task<> KeepMemberPublished(Backend* backend) {
  Node& node = backend->node();
  for (Duration period = kFirstPublishPeriod;;) {
    const bool go_on = co_await SleepFor(period);
    if (!go_on) co_return;
    const NodeId self = node.gateway().self();
    const std::shared_ptr<const DirectoryImage> image = node.DirectoryView();
    if (image->Find(self) == nullptr || !node.HasLeader()) continue;
    period = kPublishPeriod;
    const internal::RosterEntry* const known = FindRosterEntry(*image, self);
    const MemberProfile& profile = backend->settings().member;
    const bool full = node.DiskIsFull();
    if (known != nullptr) {
      internal::RosterEntry wanted = *known;
      Describe(profile, full, wanted);
      if (wanted.SerializeAsString() == known->SerializeAsString()) continue;
    }
    if (image->cluster_version() < kRosterVersion || HasLeft(*image, *image->Find(self))) continue;
    const auto edit = [&profile, self, full](const DirectoryImage& current) {
      return EditRoster(current, [&](internal::Roster& roster) {
        Describe(profile, full, EntryOf(roster, current, self));
        return absl::OkStatus();
      });
    };
    const Status retried_later = co_await backend->EditDirectory(edit);
    retried_later.IgnoreError();
  }
}

}  // namespace flotilla::etcd
