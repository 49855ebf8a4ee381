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
  if (!permit.rights().admin()) caller.owner = LeaseOwnerOf(permit);
  return caller;
}

inline Status CheckMayChangeLeases(const Permit& permit) {
  if (permit.rights().HasAny(Permission::kWrite)) return absl::OkStatus();
  return permit.Deny("use leases, which needs write permission on some key");
}

}  // namespace flotilla::auth
