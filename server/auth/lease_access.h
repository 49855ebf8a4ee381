// Who may do what with leases, in every front end.
#pragma once

#include <string>

#include "server/auth/caller.h"
#include "shard/api/leases.h"

namespace flotilla::auth {

// The owner of the leases that the caller grants. It is empty while authentication is off.
inline std::string LeaseOwnerOf(const Permit& permit) {
  const bool known = permit.enforced() && permit.standing().account != nullptr;
  return known ? permit.standing().account->user.name() : std::string();
}

inline LeaseCaller LeaseCallerOf(const Permit& permit, MonoTime deadline) {
  LeaseCaller caller{.deadline = deadline};
  if (permit.rights().admin()) return caller;
  caller.owner = LeaseOwnerOf(permit);
  caller.space = LeaseSpace();
  caller.may_delete = [permit](std::string_view keyspace, std::string_view key) {
    if (permit.rights().Keys(keyspace, Permission::kWrite).Contains(key)) return absl::OkStatus();
    // The message must not name a key that the caller cannot read.
    return permit.Deny("revoke this lease, which needs write permission on all its keys", keyspace,
                       key, "write");
  };
  return caller;
}

inline Status CheckMayChangeLeases(const Permit& permit) {
  if (permit.rights().HasAny(Permission::kWrite)) return absl::OkStatus();
  return permit.Deny("use leases, which needs write permission on some key");
}

}  // namespace flotilla::auth
