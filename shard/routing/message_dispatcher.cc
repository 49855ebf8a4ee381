#include "shard/routing/message_dispatcher.h"

#include <memory>
#include <optional>
#include <variant>

#include "base/turn.h"
#include "shard/replica/replica.h"

namespace flotilla {
namespace {

// The responses of this many groups are sent together, without waiting for further groups.
constexpr int kGroupsPerBatchScope = 32;

}  // namespace

void MessageDispatcher::OnMessages(std::vector<raft::PeerMessage> messages) {
  std::optional<GatheringTurn> batch_scope(std::in_place);
  int delivered = 0;
  // Consecutive messages of one group, which is the usual case, are delivered together.
  GroupId group;
  std::vector<raft::Message> batch;
  const auto deliver = [&] {
    if (batch.empty()) return;
    if (const std::shared_ptr<Replica> replica = world_.replicas->Find(group)) {
      replica->Receive(std::move(batch));
    } else {
      world_.on_unknown_group(group);
    }
    batch.clear();
    if (++delivered % kGroupsPerBatchScope != 0) return;
    batch_scope.reset();
    batch_scope.emplace();
  };
  for (raft::PeerMessage& message : messages) {
    if (auto* call = std::get_if<raft::Call>(&message.payload)) {
      world_.calls->OnCall(message.from, std::move(*call));
      continue;
    }
    auto& one = std::get<raft::GroupMessage>(message.payload);
    if (one.group != group) {
      deliver();
      group = one.group;
    }
    batch.push_back(std::move(one.message));
  }
  deliver();
}

void MessageDispatcher::OnUnreachable(NodeId node) {
  world_.calls->OnUnreachable(node);
  world_.on_unreachable(node);
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    if (replica->asleep() && replica->leader() != node) continue;
    replica->group().Post([replica, node] {
      replica->group().ReportUnreachable(node);
      if (replica->leader() == node) replica->group().Wake();
    });
  }
}

// A follower that has returned would not learn who leads a quiesced group.
void MessageDispatcher::OnReachable(NodeId node) {
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    if (replica->asleep() && !replica->leads()) continue;
    replica->group().Post([replica, node] {
      if (replica->group().core().configuration().Contains(node)) replica->group().Wake();
    });
  }
}

}  // namespace flotilla
