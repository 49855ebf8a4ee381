// The directory's row of users and roles: its decoding, the rights that follow from it, and
// restoring it as if it came from a backup.

#include <algorithm>
#include <memory>
#include <string>
#include <variant>

#include "tests/fuzz/fuzz.h"
#include "tests/node/auth/policies.h"

namespace flotilla::fuzz {
namespace {

using auth::Permission;
using auth::Policy;

std::string RowOf(const Policy& policy) {
  return EncodeRow(AccessRecord{std::make_shared<Policy>(policy)});
}

Policy LivePolicy() {
  Policy policy;
  policy.set_token_key("key");
  auth::PutRole(policy, "shop", {auth::GrantOf(auth::kReadGrant, "shop", "p")});
  auth::PutUser(policy, "alice", {"shop"});
  return policy;
}

// The user may write a key only if it is an administrator, or one of its grants says so.
void CheckRights(const Policy& policy, const internal::StoredUser& user) {
  const auth::Rights rights(policy, user);
  CHECK(rights.Includes(rights) && auth::Rights::OfRoot().Includes(rights));
  for (const std::string_view key : {"", "p", "p1", "q", "\xff\xff"}) {
    bool granted = false;
    for (const std::string& name : user.roles()) {
      granted = granted || name == auth::kAdminRole.name;
      const internal::StoredRole* const role = auth::FindRole(policy, name);
      if (role == nullptr) continue;
      granted = granted || std::ranges::any_of(role->grants(), [&](const auto& grant) {
                  return (grant.permission() == auth::kWriteGrant ||
                          grant.permission() == auth::kAdminGrant) &&
                         (grant.keyspace() == "shop" || grant.keyspace() == "*") &&
                         key.starts_with(grant.prefix());
                });
      granted = granted || std::ranges::any_of(role->ranges(), [&](const auto& grant) {
                  return grant.permission() != auth::kReadGrant &&
                         (grant.keyspace() == "shop" || grant.keyspace() == "*") &&
                         key >= grant.start() && (grant.end().empty() || key < grant.end());
                });
    }
    CHECK(rights.Keys("shop", Permission::kWrite).Contains(key) == granted);
  }
}

void CheckRestore(const Policy& backup) {
  const Policy before = LivePolicy();
  Policy policy = before;
  if (!auth::AddMissing(policy, backup).ok()) return;
  CHECK(!policy.enabled() && policy.token_key() == before.token_key());
  for (const char* name : {"root", "alice"}) {
    CHECK(auth::FindUser(policy, name)->SerializeAsString() ==
          auth::FindUser(before, name)->SerializeAsString());
  }
  CHECK(auth::FindRole(policy, "shop")->SerializeAsString() == before.roles(0).SerializeAsString());
  for (const internal::StoredUser& user : policy.users()) {
    CHECK(auth::CheckName("user", user.name()).ok());
    CHECK(auth::FindUser(policy, user.name()) == &user);
    CheckRights(policy, user);
  }
  const std::string row = RowOf(policy);
  CHECK(DecodeRow("access", row).ok());
  CHECK(auth::AddMissing(policy, backup).ok() && RowOf(policy) == row);
}

}  // namespace

void Fuzz(std::string_view input) {
  const auto decode = [](std::string_view value) { return DecodeRow("access", value); };
  ExpectStable(input, decode, [](const DirectoryRow& row) { return EncodeRow(row); });
  const StatusOr<DirectoryRow> row = decode(input);
  if (!row.ok()) return;
  const Policy& policy = *std::get<AccessRecord>(*row).policy;
  for (const internal::StoredUser& user : policy.users()) CheckRights(policy, user);
  CheckRestore(policy);
}

std::vector<std::string> Seeds() {
  Policy policy = LivePolicy();
  policy.set_enabled(true);
  auth::PutRole(policy, "writer",
                {auth::GrantOf(auth::kWriteGrant, "*", "p"),
                 auth::GrantOf(auth::kAdminGrant, "shop", "\xff")});
  internal::StoredUser& bob = auth::PutUser(policy, "bob", {"writer", "backup"});
  bob.set_streams(5);
  bob.mutable_password()->set_salt("salt");
  (*auth::EditUser(policy, "root"))->mutable_password()->set_hash("hash");
  Policy unspecified = policy;
  unspecified.mutable_roles(1)->mutable_grants(0)->clear_permission();
  return {RowOf(Policy()), RowOf(policy), RowOf(unspecified)};
}

}  // namespace flotilla::fuzz
