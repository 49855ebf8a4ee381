// What differs between the kinds of requests.
#pragma once

#include <cstddef>

#include "shard/api/gateway.h"

namespace flotilla {

// The approximate size of a request in bytes.
std::size_t WeightOf(const GatewayRequest& request);

}  // namespace flotilla
