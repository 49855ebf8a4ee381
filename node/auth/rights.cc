#include "node/auth/rights.h"

#include <algorithm>
#include <vector>

namespace flotilla::auth {
namespace {

constexpr std::array kPermissions{Permission::kRead, Permission::kWrite, Permission::kAdmin};

template <class Entry>
const Entry* FindByName(const google::protobuf::RepeatedPtrField<Entry>& sorted,
                        std::string_view name) {
  const auto found = std::partition_point(sorted.begin(), sorted.end(),
                                          [name](const Entry& one) { return one.name() < name; });
  return found != sorted.end() && found->name() == name ? &*found : nullptr;
}

const internal::StoredUser& DefaultRoot() {
  static const auto* const root = [] {
    auto* const user = new internal::StoredUser();
    user->set_name(std::string(kRootUser));
    user->add_roles(std::string(kAdminRole.name));
    return user;
  }();
  return *root;
}

}  // namespace

const internal::StoredUser* FindUser(const Policy& policy, std::string_view name) {
  const internal::StoredUser* const user = FindByName(policy.users(), name);
  return user == nullptr && name == kRootUser ? &DefaultRoot() : user;
}

const internal::StoredRole* FindRole(const Policy& policy, std::string_view name) {
  return FindByName(policy.roles(), name);
}

Rights::Rights(const Policy& policy, const internal::StoredUser& user) {
  using Grant = internal::StoredGrant;
  std::map<std::string_view, std::array<std::vector<KeyRange>, 3>> ranges;
  const auto add = [&](std::string_view keyspace, int permission, const KeyRange& range) {
    auto& [read, write, administer] = ranges[keyspace];
    if (permission != Grant::PERMISSION_WRITE) read.push_back(range);
    if (permission != Grant::PERMISSION_READ) write.push_back(range);
    if (permission == Grant::PERMISSION_ADMIN) administer.push_back(range);
  };
  for (const std::string& name : user.roles()) {
    admin_ = admin_ || name == kAdminRole.name;
    backup_ = backup_ || admin_ || name == kBackupRole.name;
    monitor_ = monitor_ || backup_ || name == kMonitorRole.name;
    const internal::StoredRole* const role = FindRole(policy, name);
    if (role == nullptr) continue;
    if (role->tenant()) tenant_ = name;
    for (const Grant& grant : role->grants()) {
      add(grant.keyspace(), grant.permission(), KeyRange::OfPrefix(grant.prefix()));
    }
    for (const internal::StoredRangeGrant& grant : role->ranges()) {
      add(grant.keyspace(), grant.permission(), {grant.start(), grant.end()});
    }
  }
  if (backup_) add(kAllKeyspaces, admin_ ? Grant::PERMISSION_ADMIN : Grant::PERMISSION_READ, {});
  const auto everywhere = ranges[kAllKeyspaces];
  for (auto& [keyspace, lists] : ranges) {
    KeySets& sets = keyspaces_[std::string(keyspace)];
    for (std::size_t i = 0; i < sets.size(); ++i) {
      lists[i].insert(lists[i].end(), everywhere[i].begin(), everywhere[i].end());
      sets[i] = KeySet({}, lists[i]);
    }
  }
}

const Rights& Rights::OfRoot() {
  static const Rights* const rights = new Rights(Policy(), DefaultRoot());
  return *rights;
}

const KeySet& Rights::Keys(std::string_view keyspace, Permission permission) const {
  auto found = keyspaces_.find(keyspace.empty() ? "default" : keyspace);
  if (found == keyspaces_.end()) found = keyspaces_.find(kAllKeyspaces);
  return found->second[static_cast<std::size_t>(permission)];
}

bool Rights::Sees(std::string_view keyspace) const {
  return monitor_ || !Keys(keyspace, Permission::kRead).empty() ||
         !Keys(keyspace, Permission::kWrite).empty();
}

bool Rights::HasAny(Permission permission) const {
  return std::ranges::any_of(keyspaces_,
                             [&](const auto& one) { return !Keys(one.first, permission).empty(); });
}

bool Rights::Includes(const Rights& other) const {
  if (other.admin_ > admin_ || other.backup_ > backup_ || other.monitor_ > monitor_) return false;
  if (other.tenant_ != tenant_) return false;
  // An entry that only this object has includes its kAllKeyspaces, which is compared here.
  for (const auto& [keyspace, sets] : other.keyspaces_) {
    for (const Permission permission : kPermissions) {
      if (!Keys(keyspace, permission).Includes(other.Keys(keyspace, permission))) return false;
    }
  }
  return true;
}

}  // namespace flotilla::auth
