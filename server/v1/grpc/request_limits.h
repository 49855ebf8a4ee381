// The limits on the gRPC requests of the native API, for a node's memory.
#pragma once

#include <cstddef>
#include <memory>

#include "server/incoming/request_reader.h"

namespace flotilla {

std::unique_ptr<RequestReader> MakeRequestReader(Executor& executor, std::size_t memory_bytes,
                                                 MemoryPressure pressure,
                                                 grpc::ServerBuilder& builder);

}  // namespace flotilla
