#include "shard/peers/address_book.h"

#include <gtest/gtest.h>

#include <set>

#include "tests/shard/part_bench.h"

namespace flotilla {
namespace {

class AddressBookTest : public StorageBench {
 protected:
  AddressBookTest() {
    BecomeMember();
    addresses_.ApplyRegistry(MembersUpTo(2), /*committed=*/true);
  }
  std::set<NodeId> PeerIds() const {
    std::set<NodeId> nodes;
    for (const raft::PeerAddress& peer : addresses_.Peers()) nodes.insert(peer.node);
    return nodes;
  }
};

TEST_F(AddressBookTest, MembersComeImmediatelyAndGoOnCommit) {
  addresses_.ApplyRegistry(MembersUpTo(3), /*committed=*/false);
  EXPECT_EQ(addresses_.AddressOf(NodeId(3)), "node-3");
  addresses_.ApplyRegistry(MembersUpTo(1), /*committed=*/false);
  EXPECT_EQ(addresses_.MemberIds().size(), 3u);
  addresses_.ApplyRegistry(MembersUpTo(1), /*committed=*/true);
  EXPECT_EQ(addresses_.MemberIds(), std::set{kMe});
  EXPECT_FALSE(addresses_.FindMember(NodeUuid(2)));
}

TEST_F(AddressBookTest, ARemovedMemberStaysAPeerForAWhileAndAsLongAsItIsNeeded) {
  addresses_.ApplyRegistry(MembersUpTo(1), /*committed=*/true);
  EXPECT_FALSE(addresses_.ExpireDeparted());
  RunFor(AddressBook::kDepartedFor);
  peers_are_needed_ = true;
  EXPECT_FALSE(addresses_.ExpireDeparted());
  EXPECT_EQ(PeerIds(), std::set{kPeer});
  peers_are_needed_ = false;
  EXPECT_TRUE(addresses_.ExpireDeparted());
  EXPECT_TRUE(PeerIds().empty());
}

TEST_F(AddressBookTest, AMoveHoldsUntilTheRegistryChangesThatAddress) {
  EXPECT_EQ(addresses_.Move(kPeer, "moved"), "node-2");
  EXPECT_FALSE(addresses_.Move(kMe, "moved"));
  Members members = MembersUpTo(3);
  addresses_.ApplyRegistry(members, /*committed=*/true);
  EXPECT_EQ(addresses_.AddressOf(kPeer), "moved");
  members.records[1].address = "recorded";
  addresses_.ApplyRegistry(members, /*committed=*/true);
  EXPECT_EQ(addresses_.AddressOf(kPeer), "recorded");
}

TEST_F(AddressBookTest, ContactsAreBoundedAndDoNotOverrideTheRegistry) {
  Members contacts = MembersUpTo(2 * AddressBook::kContactsMax);
  contacts.records[1].address = "stale";
  addresses_.AddContacts(contacts.records);
  EXPECT_EQ(addresses_.AddressOf(kPeer), "node-2");
  EXPECT_EQ(PeerIds().size(), AddressBook::kContactsMax + 1);
}

TEST_F(AddressBookTest, ThisNodeHasLeftOnceItsRemovalIsCommitted) {
  Members others = MembersUpTo(2);
  others.records.erase(others.records.begin());
  addresses_.ApplyRegistry(others, /*committed=*/false);
  EXPECT_FALSE(addresses_.has_left());
  addresses_.ApplyRegistry(others, /*committed=*/true);
  EXPECT_TRUE(addresses_.has_left());
}

}  // namespace

}  // namespace flotilla
