// Rights: what one user may do, computed from its roles. Immutable, so any thread may read it.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "flotilla/internal/access.pb.h"
#include "node/auth/key_set.h"

namespace flotilla::auth {

using Policy = internal::AccessPolicy;

inline constexpr std::string_view kRootUser = "root";
inline constexpr std::string_view kAllKeyspaces = "*";

struct BuiltInRole {
  std::string_view name;
  std::string_view description;
};
inline constexpr BuiltInRole kAdminRole{"admin", "everything"};
inline constexpr BuiltInRole kBackupRole{"backup", "monitor, read all keys, and take backups"};
inline constexpr BuiltInRole kMonitorRole{"monitor", "see status and metrics, but no keys"};
inline constexpr std::array kBuiltInRoles{kAdminRole, kBackupRole, kMonitorRole};

// Both return null if there is none. FindUser() always finds `root`.
const internal::StoredUser* FindUser(const Policy& policy, std::string_view name);
const internal::StoredRole* FindRole(const Policy& policy, std::string_view name);

enum class Permission : std::uint8_t { kRead, kWrite, kAdmin };

// In all methods, the empty name stands for the keyspace `default`.
class Rights {
 public:
  Rights(const Policy& policy, const internal::StoredUser& user);
  static const Rights& OfRoot();

  // The built-in roles. Each includes those after it.
  bool admin() const { return admin_; }
  bool backup() const { return backup_; }
  bool monitor() const { return monitor_; }

  // Empty unless the user is a tenant's. It may then use only the etcd API.
  const std::string& tenant() const { return tenant_; }

  const KeySet& Keys(std::string_view keyspace, Permission permission) const;
  bool ReadsEverything() const { return Keys(kAllKeyspaces, Permission::kRead).whole(); }
  // Whether the user may learn that the keyspace exists.
  bool Sees(std::string_view keyspace) const;
  // Whether it has the permission on any key at all.
  bool HasAny(Permission permission) const;
  bool Includes(const Rights& other) const;

 private:
  using KeySets = std::array<KeySet, 3>;

  bool admin_ = false;
  bool backup_ = false;
  bool monitor_ = false;
  std::string tenant_;
  // It always has kAllKeyspaces, whose grants are part of every other entry too.
  std::map<std::string, KeySets, std::less<>> keyspaces_;
};

}  // namespace flotilla::auth
