#include "node/auth/rights.h"

#include <gtest/gtest.h>

#include "tests/node/auth/policies.h"

namespace flotilla::auth {
namespace {

Rights RightsWith(std::initializer_list<internal::StoredGrant> grants,
                  std::vector<std::string> roles = {}) {
  Policy policy;
  PutRole(policy, "own", grants);
  PutRole(policy, "unrelated", {GrantOf(kAdminGrant, "*")});
  roles.emplace_back("own");
  return Rights(policy, PutUser(policy, "alice", roles));
}

// Such as "rw-".
std::string ModeOf(const Rights& rights, std::string_view keyspace, std::string_view key) {
  return {rights.Keys(keyspace, Permission::kRead).Contains(key) ? 'r' : '-',
          rights.Keys(keyspace, Permission::kWrite).Contains(key) ? 'w' : '-',
          rights.Keys(keyspace, Permission::kAdmin).Contains(key) ? 'a' : '-'};
}

TEST(UserRights, AreEmptyWithoutGrants) {
  const Rights rights = RightsWith({});
  EXPECT_EQ(ModeOf(rights, "default", "k"), "---");
  EXPECT_FALSE(rights.Sees("default"));
  EXPECT_FALSE(rights.HasAny(Permission::kRead));
  EXPECT_FALSE(rights.monitor());
}

TEST(UserRights, OnlyAdminPermissionIncludesOthers) {
  const Rights rights =
      RightsWith({GrantOf(kReadGrant, "shop", "r/"), GrantOf(kWriteGrant, "shop", "w/"),
                  GrantOf(kAdminGrant, "shop", "a/")});
  EXPECT_EQ(ModeOf(rights, "shop", "r/1"), "r--");
  EXPECT_EQ(ModeOf(rights, "shop", "w/1"), "-w-");
  EXPECT_EQ(ModeOf(rights, "shop", "a/1"), "rwa");
  EXPECT_EQ(ModeOf(rights, "shop", "a"), "---");
  EXPECT_EQ(ModeOf(rights, "shops", "a/1"), "---");
  EXPECT_TRUE(rights.Sees("shop"));
  EXPECT_FALSE(rights.Sees("shops"));
}

TEST(UserRights, GrantsOnAllKeyspacesAddToThoseOnOne) {
  const Rights rights = RightsWith({GrantOf(kReadGrant, "*", "p"), GrantOf(kWriteGrant, "shop")});
  EXPECT_EQ(ModeOf(rights, "shop", "p1"), "rw-");
  EXPECT_EQ(ModeOf(rights, "other", "p1"), "r--");
  EXPECT_EQ(ModeOf(rights, "other", "q"), "---");
  EXPECT_FALSE(rights.ReadsEverything());
  EXPECT_TRUE(RightsWith({GrantOf(kReadGrant, "*")}).ReadsEverything());
}

TEST(UserRights, RangeGrantsExcludeTheirEndsAndJoinPrefixes) {
  Policy policy;
  PutRole(policy, "own", {GrantOf(kReadGrant, "shop", "d")});
  for (const auto& grant :
       {RangeGrantOf(kReadGrant, "shop", "b", "d"), RangeGrantOf(kWriteGrant, "*", "x", ""),
        RangeGrantOf(kAdminGrant, "shop", "k", std::string("k\0", 2))}) {
    ASSERT_TRUE(AddGrant(**EditRole(policy, "own"), grant).ok());
  }
  const Rights rights(policy, PutUser(policy, "alice", {"own"}));
  EXPECT_EQ(ModeOf(rights, "shop", "a\xff"), "---");
  EXPECT_EQ(ModeOf(rights, "shop", "b"), "r--");
  EXPECT_EQ(ModeOf(rights, "other", "b"), "---");
  EXPECT_EQ(ModeOf(rights, "shop", "k"), "rwa");
  EXPECT_EQ(ModeOf(rights, "shop", std::string("k\0", 2)), "---");
  EXPECT_EQ(ModeOf(rights, "shop", "\xff\xff"), "-w-");
  EXPECT_EQ(ModeOf(rights, "other", "x"), "-w-");
  EXPECT_TRUE(rights.Keys("shop", Permission::kRead).Covers("b", "e"));
  EXPECT_FALSE(rights.Keys("shop", Permission::kRead).Covers("b", "e0"));
}

TEST(UserRights, TheEmptyNameIsTheKeyspaceDefault) {
  EXPECT_EQ(ModeOf(RightsWith({GrantOf(kReadGrant, "default")}), "", "k"), "r--");
  EXPECT_EQ(ModeOf(RightsWith({GrantOf(kReadGrant, "shop")}), "", "k"), "---");
}

TEST(UserRights, BuiltInRolesIncludeEachOther) {
  const Rights monitor = RightsWith({}, {"monitor"});
  const Rights backup = RightsWith({}, {"backup"});
  const Rights admin = RightsWith({}, {"admin"});
  EXPECT_EQ(ModeOf(monitor, "shop", "k"), "---");
  EXPECT_EQ(ModeOf(backup, "shop", "k"), "r--");
  EXPECT_EQ(ModeOf(admin, "shop", "k"), "rwa");
  EXPECT_TRUE(monitor.Sees("shop") && !monitor.backup());
  EXPECT_TRUE(backup.Includes(monitor) && !monitor.Includes(backup));
  EXPECT_TRUE(admin.Includes(backup) && !backup.Includes(admin));
  EXPECT_TRUE(admin.Includes(Rights::OfRoot()));
}

TEST(UserRights, NoGrantGivesABuiltInRole) {
  const Rights rights = RightsWith({GrantOf(kAdminGrant, "*")});
  EXPECT_FALSE(rights.admin() || rights.backup() || rights.monitor());
}

TEST(UserRights, IncludesNoticesEveryLoss) {
  const Rights before = RightsWith({GrantOf(kReadGrant, "*", "p"), GrantOf(kWriteGrant, "shop")});
  EXPECT_TRUE(before.Includes(before));
  EXPECT_TRUE(RightsWith({GrantOf(kAdminGrant, "*")}).Includes(before));
  EXPECT_FALSE(RightsWith({GrantOf(kAdminGrant, "shop")}).Includes(before));
  EXPECT_FALSE(RightsWith({GrantOf(kReadGrant, "*")}).Includes(before));
  EXPECT_FALSE(
      RightsWith({GrantOf(kReadGrant, "*", "pp"), GrantOf(kWriteGrant, "shop")}).Includes(before));
}

}  // namespace
}  // namespace flotilla::auth
