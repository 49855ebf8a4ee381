#include "node/auth/policy_edits.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/node/auth/policies.h"

namespace flotilla::auth {
namespace {

using ::testing::ElementsAre;

TEST(PolicyEdits, CheckNames) {
  for (const std::string& name :
       {std::string("a"), std::string("Ann_2.b-c@example.org"), std::string(256, 'n'),
        std::string("system:etcd-client"), std::string("spiffe://db/a b")}) {
    EXPECT_TRUE(CheckName("user", name).ok()) << name;
  }
  for (const char* name :
       {"", "-a", ".a", " a", "a ", "a;b", "a`b", "a\n", "\x1b[2J", "\xc3\xa4"}) {
    EXPECT_EQ(ReasonOf(CheckName("user", name)), Reason::kBadRequest) << name;
  }
  EXPECT_EQ(ReasonOf(CheckName("user", std::string(257, 'n'))), Reason::kBadRequest);
  EXPECT_THAT(std::string(MessageOf(NoSuchUser("\x1b[2J"))),
              ::testing::Not(::testing::HasSubstr("\x1b")));
}

TEST(PolicyEdits, FindNamesInWhateverOrderTheyWereAdded) {
  Policy policy;
  const std::vector<std::string> names{"m", "z", "a", "M", "mm"};
  for (const std::string& name : names) {
    PutRole(policy, name);
    PutUser(policy, name, {name});
  }
  for (const std::string& name : names) {
    EXPECT_THAT(FindUser(policy, name)->roles(), ElementsAre(name));
    EXPECT_EQ(ReasonOf(CreateUser(policy, name).status()), Reason::kUserExists);
    EXPECT_EQ(ReasonOf(CreateRole(policy, name)), Reason::kRoleExists);
  }
  EXPECT_EQ(ReasonOf(DeleteUser(policy, "b")), Reason::kUserNotFound);
  EXPECT_EQ(ReasonOf(DeleteRole(policy, "b")), Reason::kRoleNotFound);
  EXPECT_EQ(ReasonOf(AddUserRole(policy, **EditUser(policy, "a"), "b")), Reason::kRoleNotFound);
}

TEST(PolicyEdits, ProtectRootAndTheBuiltInRoles) {
  Policy policy;
  EXPECT_EQ(ReasonOf(CreateUser(policy, "root").status()), Reason::kUserExists);
  EXPECT_EQ(ReasonOf(RemoveUserRole(**EditUser(policy, "root"), "admin")), Reason::kBadRequest);
  EXPECT_EQ(ReasonOf(DeleteUser(policy, "root")), Reason::kBadRequest);
  EXPECT_THAT(FindUser(policy, "root")->roles(), ElementsAre("admin"));
  for (const BuiltInRole& role : kBuiltInRoles) {
    const std::string name(role.name);
    EXPECT_EQ(ReasonOf(CreateRole(policy, name)), Reason::kRoleExists);
    EXPECT_EQ(ReasonOf(EditRole(policy, name).status()), Reason::kBadRequest);
    EXPECT_EQ(ReasonOf(DeleteRole(policy, name)), Reason::kBadRequest);
  }
}

TEST(PolicyEdits, ANewRoleDoesNotInheritTheUsersOfADeletedOne) {
  Policy policy;
  PutRole(policy, "shop");
  PutUser(policy, "alice", {"shop", "monitor", "shop"});
  ASSERT_TRUE(DeleteRole(policy, "shop").ok());
  PutRole(policy, "shop");
  EXPECT_THAT(FindUser(policy, "alice")->roles(), ElementsAre("monitor"));
}

TEST(PolicyEdits, RevokeOnlyAnExactGrant) {
  internal::StoredRole role;
  const auto grant = GrantOf(kReadGrant, "shop", "p");
  ASSERT_TRUE(AddGrant(role, grant).ok() && AddGrant(role, grant).ok());
  for (const auto& other : {GrantOf(kWriteGrant, "shop", "p"), GrantOf(kReadGrant, "*", "p"),
                            GrantOf(kReadGrant, "shop")}) {
    EXPECT_EQ(ReasonOf(RemoveGrant(role, other)), Reason::kBadRequest);
  }
  EXPECT_TRUE(RemoveGrant(role, grant).ok());
  EXPECT_EQ(role.grants_size(), 0);
}

TEST(PolicyEdits, RefuseMalformedGrants) {
  internal::StoredRole role;
  for (const auto& grant :
       {GrantOf(internal::StoredGrant::PERMISSION_UNSPECIFIED, "shop"), GrantOf(kReadGrant, ""),
        GrantOf(kReadGrant, "shop*"), GrantOf(kReadGrant, std::string(129, 'k')),
        GrantOf(kReadGrant, "shop", std::string(1025, 'p'))}) {
    EXPECT_EQ(ReasonOf(AddGrant(role, grant)), Reason::kBadRequest);
  }
}

TEST(PolicyEdits, BoundGrantsAndRoles) {
  Policy policy;
  internal::StoredRole role;
  internal::StoredUser user;
  while (role.ranges_size() < 8192 - 256) role.add_ranges();
  for (int i = 0; i <= 256; ++i) {
    const std::string name = std::to_string(i);
    PutRole(policy, name);
    EXPECT_EQ(AddGrant(role, GrantOf(kReadGrant, name)).ok(), i < 256);
    EXPECT_EQ(AddUserRole(policy, user, name).ok(), i < 32);
  }
}

TEST(PolicyEdits, RevokeOnlyAnExactRange) {
  internal::StoredRole role;
  const auto grant = RangeGrantOf(kReadGrant, "shop", "p", "q");
  ASSERT_TRUE(AddGrant(role, grant).ok() && AddGrant(role, grant).ok());
  for (const auto& other :
       {RangeGrantOf(kWriteGrant, "shop", "p", "q"), RangeGrantOf(kReadGrant, "*", "p", "q"),
        RangeGrantOf(kReadGrant, "shop", "o", "q"), RangeGrantOf(kReadGrant, "shop", "p", "")}) {
    EXPECT_EQ(ReasonOf(RemoveGrant(role, other)), Reason::kBadRequest);
  }
  EXPECT_EQ(ReasonOf(RemoveGrant(role, GrantOf(kReadGrant, "shop", "p"))), Reason::kBadRequest);
  EXPECT_TRUE(RemoveGrant(role, grant).ok());
  EXPECT_EQ(role.ranges_size(), 0);
}

TEST(PolicyEdits, RefuseMalformedRanges) {
  internal::StoredRole role;
  const std::string longest(1024, 'p');
  for (const auto& grant :
       {RangeGrantOf(internal::StoredGrant::PERMISSION_UNSPECIFIED, "shop", "a", "b"),
        RangeGrantOf(kReadGrant, "", "a", "b"), RangeGrantOf(kReadGrant, "shop", "a", "a"),
        RangeGrantOf(kReadGrant, "shop", "b", "a"),
        RangeGrantOf(kReadGrant, "shop", longest + "p", ""),
        RangeGrantOf(kReadGrant, "shop", "a", longest + "pp")}) {
    EXPECT_EQ(ReasonOf(AddGrant(role, grant)), Reason::kBadRequest);
  }
  EXPECT_TRUE(AddGrant(role, RangeGrantOf(kReadGrant, "shop", longest, longest + '\0')).ok());
}

TEST(PolicyEdits, RangesAndPrefixesShareOneLimit) {
  internal::StoredRole role;
  while (role.grants_size() < 8192 - 256) role.add_grants();
  for (int i = 0; i <= 128; ++i) {
    const std::string key = std::to_string(i);
    EXPECT_EQ(AddGrant(role, GrantOf(kReadGrant, "shop", key)).ok(), i < 128);
    EXPECT_EQ(AddGrant(role, RangeGrantOf(kReadGrant, "shop", key, "")).ok(), i < 128);
  }
}

TEST(PolicyEdits, ATenantsRoleGoesOnlyWithAllItsUsers) {
  Policy policy;
  for (const char* name : {"", "Blue", "_a", "a/b", "etcd", "ca"})
    EXPECT_EQ(ReasonOf(CreateTenant(policy, name)), Reason::kBadRequest) << name;
  ASSERT_TRUE(CreateTenant(policy, "blue").ok());
  PutUser(policy, "second", {"blue"});
  PutRole(policy, "plain");
  PutUser(policy, "other", {"plain"});
  EXPECT_EQ(ReasonOf(EditRole(policy, "blue").status()), Reason::kBadRequest);
  EXPECT_EQ(ReasonOf(DeleteRole(policy, "blue")), Reason::kBadRequest);
  EXPECT_EQ(ReasonOf(DeleteTenant(policy, "plain")), Reason::kRoleNotFound);
  ASSERT_TRUE(DeleteTenant(policy, "blue").ok());
  EXPECT_EQ(FindUser(policy, "blue"), nullptr);
  EXPECT_EQ(FindUser(policy, "second"), nullptr);
  EXPECT_NE(FindUser(policy, "other"), nullptr);
}

TEST(PolicyEdits, AddMissingLetsNoUserIntoATenantThatHasItsRolesName) {
  Policy backup;
  PutRole(backup, "blue");
  PutUser(backup, "stranger", {"blue"});
  Policy policy;
  ASSERT_TRUE(CreateTenant(policy, "blue").ok());
  EXPECT_EQ(ReasonOf(AddMissing(policy, backup).status()), Reason::kBadRequest);
}

TEST(PolicyEdits, AddMissingKeepsWhatTheClusterHas) {
  Policy backup;
  backup.set_enabled(true);
  PutRole(backup, "both", {GrantOf(kAdminGrant, "*")});
  PutRole(backup, "saved", {GrantOf(kReadGrant, "shop")});
  ASSERT_TRUE(AddGrant(**EditRole(backup, "saved"), RangeGrantOf(kReadGrant, "*", "a", "c")).ok());
  PutUser(backup, "alice", {"admin"});
  PutUser(backup, "bob", {"saved", "both"}).mutable_password()->set_hash("hash");
  (*EditUser(backup, "root"))->mutable_password()->set_hash("old");
  Policy policy;
  PutRole(policy, "both");
  PutUser(policy, "alice");

  EXPECT_EQ(AddMissing(policy, backup).value(), (std::set<std::string>{"role saved", "user bob"}));
  EXPECT_FALSE(policy.enabled());
  EXPECT_FALSE(FindUser(policy, "root")->has_password());
  EXPECT_EQ(FindUser(policy, "alice")->roles_size(), 0);
  EXPECT_EQ(FindRole(policy, "both")->grants_size(), 0);
  EXPECT_EQ(FindRole(policy, "saved")->grants_size(), 1);
  EXPECT_EQ(FindRole(policy, "saved")->ranges_size(), 1);
  EXPECT_EQ(FindUser(policy, "bob")->password().hash(), "hash");
  EXPECT_THAT(FindUser(policy, "bob")->roles(), ElementsAre("both", "saved"));
}

class PolicyRow : public ::testing::Test {
 protected:
  PolicyRow() { PutRow(image_, ActiveVersion{kAccessVersion}); }

  Status Edit(const PolicyChange& change, const std::string& key = "key") {
    ASSIGN_OR_RETURN(const DirectoryEdit edit, EditPolicy(image_, change, {key}));
    for (const DirectoryRow& row : edit.put) PutRow(image_, row);
    return absl::OkStatus();
  }
  static PolicyChange Create(const std::string& role) {
    return [role](Policy& policy) { return CreateRole(policy, role); };
  }

  DirectoryImage image_;
};

TEST_F(PolicyRow, NeedsItsClusterVersion) {
  EXPECT_EQ(ReasonOf(EditPolicy(DirectoryImage(), Create("a"), {"key"}).status()),
            Reason::kVersionMismatch);
}

TEST_F(PolicyRow, OnlyTheFirstPolicyStartsEnabled) {
  const auto edit = [this](const PolicyChange& change) {
    const DirectoryEdit made = EditPolicy(image_, change, {"key", /*enabled=*/true}).value();
    for (const DirectoryRow& row : made.put) PutRow(image_, row);
    return image_.access() == nullptr || image_.access()->enabled();
  };
  const DirectoryImage empty = image_;
  EXPECT_TRUE(edit(Create("a")));
  image_ = empty;
  EXPECT_FALSE(edit([](Policy& policy) {
    policy.set_enabled(false);
    return absl::OkStatus();
  }));
  EXPECT_FALSE(edit(Create("a")));
}

TEST_F(PolicyRow, RangesAndNewNamesNeedALaterClusterVersion) {
  const auto add_range = [](Policy& policy) {
    return AddGrant(**EditRole(policy, "a"), RangeGrantOf(kReadGrant, "shop", "b", "d"));
  };
  PutRow(image_, ActiveVersion{kSnapshotIndexVersion});
  ASSERT_TRUE(Edit(Create("a")).ok());
  EXPECT_EQ(image_.access()->revision(), 0);
  EXPECT_EQ(ReasonOf(Edit(add_range)), Reason::kVersionMismatch);
  EXPECT_EQ(ReasonOf(Edit(Create("system:a"))), Reason::kVersionMismatch);
  EXPECT_EQ(ReasonOf(Edit(Create(std::string(65, 'n')))), Reason::kVersionMismatch);
  PutRow(image_, ActiveVersion{kRosterVersion});
  ASSERT_TRUE(Edit(add_range).ok());
  ASSERT_TRUE(Edit(Create("system:a")).ok());
  EXPECT_EQ(FindRole(*image_.access(), "a")->ranges(0).end(), "d");
  EXPECT_EQ(image_.access()->revision(), 2);
}

TEST_F(PolicyRow, IsNotWrittenWithoutAChange) {
  ASSERT_TRUE(Edit([](Policy&) { return absl::OkStatus(); }).ok());
  EXPECT_EQ(image_.access(), nullptr);
}

TEST_F(PolicyRow, KeepsItsFirstTokenKey) {
  ASSERT_TRUE(Edit(Create("a"), "first").ok());
  ASSERT_TRUE(Edit(Create("b"), "second").ok());
  EXPECT_EQ(image_.access()->token_key(), "first");
  EXPECT_EQ(image_.access()->roles_size(), 2);
}

TEST_F(PolicyRow, StopsGrowingAtItsLimit) {
  const auto add_large_role = [](Policy& policy) {
    const std::string name = std::to_string(policy.roles_size());
    PutRole(policy, name);
    for (int i = 0; i < 256; ++i) {
      RETURN_IF_ERROR(AddGrant(**EditRole(policy, name),
                               GrantOf(kReadGrant, std::to_string(i), std::string(1024, 'p'))));
    }
    return absl::OkStatus();
  };
  for (int i = 0; i < 3; ++i) ASSERT_TRUE(Edit(add_large_role).ok());
  EXPECT_EQ(ReasonOf(Edit(add_large_role)), Reason::kBadRequest);
  EXPECT_EQ(image_.access()->roles_size(), 3);
}

}  // namespace
}  // namespace flotilla::auth
