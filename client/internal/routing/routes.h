// Routes: which node to ask next.
//
// Knows the endpoints that the user gave, the members that the cluster named, who leads which
// group, and which addresses have failed lately. A node that does not lead forwards, so that a
// wrong route costs a hop and never a wrong answer. Pure but for its random numbers; not
// synchronized.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/clock.h"
#include "base/random.h"
#include "base/status.h"
#include "base/types.h"
#include "client/connection.h"

namespace flotilla::client {

class Routes {
 public:
  // `endpoints` is not empty; the first node asked is drawn from it.
  Routes(const std::vector<std::string>& endpoints, Random random);

  // Where writes and linearizable reads go: the leader if known, else some node that works.
  // Nothing: every known address has failed and is left alone until NextTry().
  std::optional<std::string> ForLeader(MonoTime now);
  // The node that leads the group, where that is known and works; else as ForLeader().
  std::optional<std::string> ForGroup(GroupId group, MonoTime now);
  // Where reads may go that any of these nodes may answer, or any node (null): those that work; in
  // the zone, if one is there.
  std::vector<std::string> Replicas(const std::vector<NodeId>* nodes, const std::string& zone,
                                    MonoTime now) const;
  // As far as is known.
  bool LeadsAt(const std::string& address, GroupId group) const {
    const Place* const leader = LeaderOf(group);
    return leader != nullptr && leader->address == address;
  }
  // Empty: not known.
  std::string AddressOfLeader(GroupId group) const {
    const Place* const leader = LeaderOf(group);
    return leader == nullptr ? std::string() : leader->address;
  }
  // It is known, and no connection to it has failed lately.
  bool Works(std::string_view address, MonoTime now) const {
    const auto at = std::ranges::find(places_, address, &Place::address);
    return at != places_.end() && Usable(*at, now);
  }
  // When a failed address is tried again; MonoTime::max() when none has failed.
  MonoTime NextTry() const;
  // Those whose connection has failed and that have rested: to be connected to without calls,
  // which would wait with it where a node is powered off. `untried`: and those that nobody has
  // connected to.
  std::vector<std::string> ToDial(MonoTime now, bool untried = false) const;
  // Some other node than this one can be asked. A member that was never connected to does not
  // count: its address may be one that only the cluster's own network knows.
  bool AnyBut(std::string_view address, MonoTime now) const;

  // A connection to it failed or fell silent: while others work it is not asked until Worked().
  void Failed(const std::string& address, const Status& error, MonoTime now);
  // Marks the last failure as mere silence, which a node that is busy or waits for a leader causes
  // too. AnyOnlySilent() is true until that node has been tried again.
  void WasOnlySilent(const std::string& address);
  bool AnyOnlySilent() const { return std::ranges::any_of(places_, &Place::only_silent); }
  // It answers, but can do nothing now: others are preferred until it has rested.
  void Declined(const std::string& address, const Status& error, MonoTime now);
  // A connection to it is up.
  void Worked(const std::string& address);

  // An error named the leader; empty: somebody else leads, or nobody.
  void LeaderIs(const std::string& address);
  // `node` answered what was sent to `address`. True when that is news whose address is unknown:
  // the members should be asked for.
  bool Answered(NodeId node, const std::string& address);
  // `node` answered for the group. True as of Answered().
  bool Leads(GroupId group, NodeId node);
  // Somebody else leads it, or nobody.
  void ForgetLeader(GroupId group);
  // Forgets the leaders of all groups.
  void ForgetLeaders();
  void SetMembers(const std::vector<MemberAddress>& members);
  // Those whose addresses are known.
  std::vector<MemberAddress> Members() const;
  // Somebody else knows of a member there.
  void Add(const std::string& address);

  // Rises whenever another address may be right than before.
  std::uint64_t version() const { return version_; }

  // UNREACHABLE, naming every address and what is wrong with it.
  Status Unreachable() const;

 private:
  struct Place {
    std::string address;
    bool endpoint = false;  // given by the user: never forgotten
    NodeId node;            // 0: unknown
    std::string zone;       // empty: unknown
    std::uint32_t failures = 0;
    bool was_up = false;   // a connection to it has come up
    bool cut_off = false;  // none has since one failed
    bool only_silent = false;
    MonoTime rests_until;
    Status error;
  };

  static bool Rested(const Place& place, MonoTime now) {
    return place.failures == 0 || place.rests_until <= now;
  }
  bool Usable(const Place& place, MonoTime now) const {
    return Rested(place, now) && (!place.cut_off || std::ranges::none_of(places_, [&](auto& other) {
             return !other.cut_off && Rested(other, now);
           }));
  }
  Place* Find(std::string_view address);
  // Null: not known.
  const Place* LeaderOf(GroupId group) const;
  // The usable place at or after `from`, in a circle.
  std::optional<std::size_t> NextUsable(std::size_t from, MonoTime now) const;

  Random random_;
  std::uint64_t version_ = 0;
  std::map<GroupId, NodeId> leaders_;
  std::vector<Place> places_;
  std::string leader_;       // empty: unknown
  NodeId leader_node_;       // the last one heard of, its address known or not
  std::size_t current_ = 0;  // asked while the leader is unknown
};

}  // namespace flotilla::client
