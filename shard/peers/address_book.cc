#include "shard/peers/address_book.h"

#include <memory>
#include <utility>

namespace flotilla {

void AddressBook::ApplyRegistry(const Members& members, bool committed) {
  const NodeId self = world_.identity->node();
  const MutexLock lock(mutex_);
  if (committed) {
    const MonoTime until = world_.clock->Now() + kDepartedFor;
    for (const auto& [node, address] : addresses_) {
      departed_.try_emplace(node, Departed{.address = address, .until = until});
    }
    const bool listed = members.Find(self) != nullptr;
    if (listed || addresses_.contains(self)) has_left_.store(!listed);
    addresses_.clear();
    recorded_.clear();
    uuids_.clear();
  }
  next_node_ = members.next_node;
  for (const MemberRecord& record : members.records) {
    departed_.erase(record.node);
    contacts_.erase(record.node);
    const auto moved = moved_.find(record.node);
    const bool overridden = moved != moved_.end() && moved->second.instead_of == record.address;
    addresses_[record.node] = overridden ? moved->second.address : record.address;
    recorded_[record.node] = record.address;
    uuids_[record.uuid] = record.node;
  }
}

void AddressBook::AddContacts(const std::vector<MemberRecord>& contacts) {
  const MutexLock lock(mutex_);
  for (const MemberRecord& record : contacts) {
    if (!addresses_.contains(record.node) && contacts_.size() < kContactsMax) {
      contacts_[record.node] = record.address;
    }
  }
}

std::optional<std::string> AddressBook::Move(NodeId node, const std::string& address) {
  if (node == world_.identity->node()) return std::nullopt;
  const MutexLock lock(mutex_);
  const auto known = addresses_.find(node);
  if (known == addresses_.end() || known->second == address) return std::nullopt;
  moved_[node] = {.instead_of = recorded_[node], .address = address};
  return std::exchange(known->second, address);
}

bool AddressBook::ExpireDeparted() {
  const MutexLock lock(mutex_);
  const MonoTime now = world_.clock->Now();
  const auto expired = [&](const auto& one) {
    return one.second.until <= now && !world_.needed(one.first);
  };
  return std::erase_if(departed_, expired) > 0;
}

std::string AddressBook::AddressOf(NodeId node) const {
  const MutexLock lock(mutex_);
  if (const auto found = addresses_.find(node); found != addresses_.end()) return found->second;
  const auto contact = contacts_.find(node);
  return contact == contacts_.end() ? std::string() : contact->second;
}

std::optional<raft::PeerAddress> AddressBook::FindMember(NodeUuid uuid) const {
  const MutexLock lock(mutex_);
  const auto found = uuids_.find(uuid);
  if (found == uuids_.end()) return std::nullopt;
  return raft::PeerAddress{.node = found->second, .address = addresses_.at(found->second)};
}

std::set<NodeId> AddressBook::MemberIds() const {
  const MutexLock lock(mutex_);
  std::set<NodeId> nodes;
  for (const auto& [node, address] : addresses_) nodes.insert(node);
  return nodes;
}

std::map<NodeId, std::string> AddressBook::MemberAddresses() const {
  const MutexLock lock(mutex_);
  return addresses_;
}

Members AddressBook::MembersForPeers() const {
  const MutexLock lock(mutex_);
  Members members;
  members.next_node = next_node_;
  for (const auto& [node, address] : addresses_) {
    members.records.push_back({.node = node, .uuid = {}, .address = address, .promote = false});
  }
  return members;
}

std::vector<raft::PeerAddress> AddressBook::Peers() const {
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  std::vector<raft::PeerAddress> peers;
  std::set<NodeId> seen = {world_.identity->node()};
  const auto add = [&](NodeId node, const std::string& address) {
    if (seen.insert(node).second) peers.push_back({.node = node, .address = address});
  };
  const MutexLock lock(mutex_);
  for (const auto& [node, address] : addresses_) add(node, address);
  for (const auto& [node, departed] : departed_) add(node, departed.address);
  for (const auto& [node, address] : contacts_) add(node, address);
  // After a restart, only the directory has the address of a removed node that is still needed.
  for (const auto& [node, record] : image->nodes()) {
    if (!seen.contains(node) && world_.needed(node)) add(node, record.address);
  }
  return peers;
}

// A learner that has yet to hear of its own admission rightly has no record. One that restarted
// before that knows no node to which it could respond.
bool AddressBook::IsRecordedAt(const std::string& address) const {
  const MutexLock lock(mutex_);
  if (addresses_.empty() && contacts_.empty()) return false;
  // Right after a start, only the bootstrap addresses are known, and the node may have moved.
  const auto& addresses = addresses_.empty() ? contacts_ : addresses_;
  const auto known = addresses.find(world_.identity->node());
  return known == addresses.end() || known->second == address;
}

}  // namespace flotilla
