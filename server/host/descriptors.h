// The process's budget of file descriptors. Any thread may call these functions.
//
// Connections and newly opened replicas leave a reserve, so that the write-ahead log and the open
// replicas can still create files.
#pragma once

namespace flotilla {

// Raises the soft limit as far as the hard limit allows, up to 2^20.
void RaiseDescriptorLimit();

// The current soft limit, or 2^20 if that is lower.
int DescriptorLimit();

// The size of the reserve under this limit.
int DescriptorReserve(int limit);

// Whether at least `wanted` descriptors are unused now. It needs no descriptor itself.
bool HasFreeDescriptors(int wanted);

}  // namespace flotilla
