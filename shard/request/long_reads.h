// Long reads: those that are served by the executor's threads for long work (Executor::PostLong).
#pragma once

#include "base/clock.h"
#include "shard/api/gateway.h"

namespace flotilla {

// Whether it is one: a count, a large page, or a page that is paced.
bool ReadsMuch(const GatewayRequest& request);
// For how long such a read may be held back.
Duration PatienceOf(const GatewayRequest& request, MonoTime now);

}  // namespace flotilla
