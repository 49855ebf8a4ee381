// Long reads: those that are served by the executor's threads for scans or for long work.
#pragma once

#include "base/clock.h"
#include "base/executor.h"
#include "shard/api/gateway.h"

namespace flotilla {

// Whether it is one: a count, a large page, or a page that is paced.
bool ReadsMuch(const GatewayRequest& request);
// For how long such a read may be held back.
Duration PatienceOf(const GatewayRequest& request, MonoTime now);
// Runs its evaluation on the threads for its kind.
void PostLongRead(Executor& executor, const GatewayRequest& request, MonoTime now,
                  Closure evaluate);

}  // namespace flotilla
