#include "shard/routing/leader_announcer.h"

#include <memory>
#include <string>

#include "base/coding.h"
#include "shard/api/cluster_version.h"
#include "shard/directory/job_edits.h"

namespace flotilla {
namespace {

constexpr Duration kAnnouncementDelay = std::chrono::milliseconds(10);

}  // namespace

// The body is the ids of the groups, as varints.
LeaderAnnouncer::LeaderAnnouncer(World world) : world_(std::move(world)) {
  world_.calls->Handle(
      raft::PeerMethod::kLeads,
      [this](NodeId from, std::uint64_t, const Bytes& body, const raft::PeerCalls::Reply&) {
        std::vector<GroupId> groups;
        Reader reader(body.view());
        for (std::uint64_t id = 0; reader.Varint(id);) groups.emplace_back(id);
        world_.on_announced(from, groups);
      });
}

void LeaderAnnouncer::Announce(GroupId group) {
  {
    const MutexLock lock(mutex_);
    pending_.push_back(group);
    if (pending_.size() > 1) return;
  }
  world_.strand->After(kAnnouncementDelay, [this] { Flush(); });
}

void LeaderAnnouncer::Flush() {
  std::vector<GroupId> groups;
  {
    const MutexLock lock(mutex_);
    groups.swap(pending_);
  }
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  // An older release with this cluster version responds that it does not know the method.
  if (image->cluster_version() < kRevisionsVersion) return;
  for (const auto& [node, record] : image->nodes()) {
    std::string body;
    for (const GroupId group : groups) {
      const ShardDescriptor* const shard = image->Find(group);
      if (shard != nullptr && !shard->Has(node)) AppendVarint(body, group.value());
    }
    if (body.empty() || HasLeft(*image, record)) continue;
    world_.calls->Notify(node, raft::PeerMethod::kLeads, 0, Bytes(std::move(body)));
  }
}

}  // namespace flotilla
