// The rule of each RPC: who may call it at all. An RPC without a rule is refused.
//
// Handlers check the keys and keyspaces that a request names, and redact what it returns.
#pragma once

#include <cstdint>
#include <string_view>

#include "node/auth/rights.h"

namespace google::protobuf {
class Descriptor;
}

namespace flotilla {

enum class Need : std::uint8_t {
  kNothing,
  // Valid credentials, even while authentication is off.
  kAccount,
  // Any grant or built-in role, but no tenant's. This API shows the cluster, and has no fair
  // shares.
  kAnyRight,
  // Admin permission on any keys.
  kAdminGrant,
  kMonitorOrAdminGrant,
  kMonitor,
  kBackup,
  kAdmin,
  // The role `admin`, even while authentication is off.
  kSecurityAdmin,
  // The same, except that under etcd's rules it is like kAdmin.
  kEtcdSecurityAdmin,
};

struct AccessRule {
  enum class Kind : std::uint8_t {
    kQuery,
    // It goes to the audit log.
    kChange,
    // The handler counts its requests against the user's rate.
    kData,
  };

  // Such as "KV.Get".
  std::string_view method;
  Need need = Need::kAdmin;
  Kind kind = Kind::kQuery;
};

// The rule of the RPC that takes this request; null if it has none.
const AccessRule* RuleFor(const google::protobuf::Descriptor* request);
bool Satisfies(const auth::Rights& rights, Need need);
// Such as "the role admin".
std::string_view Describe(Need need);

}  // namespace flotilla
