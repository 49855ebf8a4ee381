#include "raft/sender.h"

#include <optional>
#include <utility>
#include <variant>

#include "base/check.h"

namespace flotilla::raft {

Sender::Sender(GroupId group, NodeId self, std::size_t append_bytes_max, Log* log,
               Transport* transport, Strand* catch_up, std::function<void(Closure)> post,
               std::function<void(Status)> on_fatal, std::function<std::shared_ptr<void>()> hold)
    : group_(group),
      self_(self),
      append_bytes_max_(append_bytes_max),
      log_(log),
      transport_(transport),
      catch_up_(catch_up),
      post_(std::move(post)),
      on_fatal_(std::move(on_fatal)),
      hold_(std::move(hold)) {}

PeerMessage Sender::Wrap(NodeId to, Term term, MessageBody body) const {
  GroupMessage message{.group = group_,
                       .message = {.from = self_, .to = to, .term = term, .body = std::move(body)}};
  return {.from = self_, .to = to, .payload = std::move(message)};
}

void Sender::Add(std::vector<OutgoingMessage> messages) {
  for (OutgoingMessage& message : messages) {
    std::visit(
        [&](auto& body) {
          if constexpr (std::is_same_v<std::decay_t<decltype(body)>, AppendRange>) {
            AddAppend({message.to, message.term, body});
          } else {
            batch_.push_back(Wrap(message.to, message.term, std::move(body)));
          }
        },
        message.body);
  }
}

PeerMessage Sender::TakeFront(Order& order, std::vector<Entry> entries) const {
  AppendRange& rest = order.append;
  AppendRequest request{.previous_index = rest.previous_index,
                        .previous_term = rest.previous_term,
                        .commit = rest.commit,
                        .entries = std::move(entries)};
  if (!request.entries.empty()) {
    CHECK_EQ(request.entries.front().index, rest.range.first);
    rest.previous_index = request.entries.back().index;
    rest.previous_term = request.entries.back().term;
    rest.range.first = rest.previous_index.Next();
  }
  return Wrap(order.to, order.term, std::move(request));
}

void Sender::AddAppend(Order order) {
  if (!catching_up_.contains(order.to) && !from_disk_.contains(order.to)) {
    if (order.append.range.empty()) batch_.push_back(TakeFront(order, {}));
    while (!order.append.range.empty()) {
      auto entries = log_->ReadCached(group_, order.append.range, append_bytes_max_);
      if (!entries) break;
      CHECK(!entries->empty());
      batch_.push_back(TakeFront(order, *std::move(entries)));
    }
    if (order.append.range.empty()) return;
  }
  from_disk_[order.to].push_back(order);
}

void Sender::Flush() {
  if (!batch_.empty()) transport_->Send(std::exchange(batch_, {}));
  for (auto& [to, orders] : from_disk_) CatchUp(to, std::move(orders));
  from_disk_.clear();
}

void Sender::CatchUp(NodeId to, std::vector<Order> orders) {
  ++catching_up_[to];
  catch_up_->Post([this, hold = hold_(), to, orders = std::move(orders)]() mutable {
    post_([this, to, damage = SendFromDisk(std::move(orders))] {
      if (!damage.ok()) on_fatal_(damage);
      const auto found = catching_up_.find(to);
      CHECK(found != catching_up_.end());
      if (--found->second == 0) catching_up_.erase(found);
    });
  });
}

// Together, as those from the cache go: a follower refuses an append that has overtaken another,
// and all of the pipeline is then sent again.
Status Sender::SendFromDisk(std::vector<Order> orders) const {
  std::vector<PeerMessage> batch;
  std::size_t bytes = 0;
  for (Order& order : orders) {
    if (order.append.range.empty()) batch.push_back(TakeFront(order, {}));
    while (!order.append.range.empty()) {
      auto entries = log_->Read(group_, order.append.range, append_bytes_max_);
      if (!entries.ok() && ReasonOf(entries.status()) != Reason::kNotReady) return entries.status();
      // A range that was released or overwritten meanwhile is not sent: the core has moved on.
      if (!entries.ok() || entries->empty()) break;
      for (const Entry& entry : *entries) bytes += entry.payload.size();
      batch.push_back(TakeFront(order, *std::move(entries)));
      if (bytes < kGatheredBytesMax) continue;
      transport_->Send(std::exchange(batch, {}));
      bytes = 0;
    }
  }
  if (!batch.empty()) transport_->Send(std::move(batch));
  return absl::OkStatus();
}

}  // namespace flotilla::raft
