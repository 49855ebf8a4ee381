// Identifies the caller of a call, and counts the call against its limits.
#pragma once

#include <string_view>

#include "server/etcd/api/context.h"

namespace flotilla::etcd {

// Sets the context's caller, permit and tenant. Any thread.
Status Admit(Context& context, std::string_view common_keyspace);
// Whether that refusal may only come from an outdated copy of the users and roles.
bool IsPremature(const Context& context, const Status& refusal);
// After such a refusal, as during an election: waits until the copy is confirmed, and tries again.
// Lane's strand.
Task<Status> AwaitAdmission(Context* context);
// Context::Pause() for a caller that is not known yet. It fails if too many of those wait.
Task<Status> PauseStranger(const Context* context);

}  // namespace flotilla::etcd
