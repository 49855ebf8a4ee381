// The methods that the front end serves, and what its transports need to know about them.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "server/etcd/api/call.h"
#include "server/metrics/request_metrics.h"

namespace flotilla::etcd {

struct Context;

struct MethodInfo {
  enum class Kind : std::uint8_t {
    // These three do not need the keyspace. The first needs no credentials either, and the last
    // checks the caller's role itself.
    kPublic,
    kStatus,
    kManagement,
    kUnary,
    // A unary call that may wait for ever.
    kWaiting,
    kStream,
  };

  // Such as "etcdserverpb.KV.Range", "/etcdserverpb.KV/Range" and "kv/range".
  std::string_view name;
  std::string grpc_path;
  std::string_view http_path;
  Kind kind = Kind::kUnary;
  // Prototypes.
  const Message* request = nullptr;
  const Message* response = nullptr;
  // A stream gets null messages, and uses its Call instead.
  Task<Status> (*serve)(Context*, Message* request, Message* response) = nullptr;
  // The method whose request metrics it counts for.
  std::optional<Method> metric = {};
  // Clients repeat it after `Unavailable`, and give up for good after most other errors.
  bool resumes = false;
  // It is refused while the alarm CORRUPT is raised.
  bool uses_data = false;

  bool streams() const { return kind == Kind::kStream; }
  bool lasts() const { return kind >= Kind::kWaiting; }
};

std::span<const MethodInfo> AllMethods();
// By its HTTP path. Null if there is none.
const MethodInfo* FindMethod(std::string_view http_path);

}  // namespace flotilla::etcd
