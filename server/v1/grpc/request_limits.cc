#include "server/v1/grpc/request_limits.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "kv/types/limits.h"
#include "raft/transport/peer_link.h"
#include "server/v1/grpc/rpc.h"

namespace flotilla {
namespace {

// The largest message must fit beside others.
constexpr std::size_t kIncomingBytesMin = std::size_t{raft::kPeerMessageBytesMax} * 2;
// Enough for a full stream of requests beside the largest batch and the largest read.
constexpr std::size_t kElementLimitMin = 3 * kv::kBatchOpsMax;
constexpr std::size_t kMemoryBytesPerElement = 2 << 10;

}  // namespace

std::unique_ptr<RequestReader> MakeRequestReader(Executor& executor, std::size_t memory_bytes,
                                                 MemoryPressure pressure,
                                                 grpc::ServerBuilder& builder) {
  // The last resort: ArrivingRequests acts first.
  builder.SetResourceQuota(
      grpc::ResourceQuota().Resize(std::max(memory_bytes / 4 * 3, kIncomingBytesMin)));
  const Status overloaded = Error(Reason::kOverloaded,
                                  "the node has no memory to receive the request, which had no "
                                  "effect: send fewer large requests at a time");
  const std::size_t elements_max =
      std::max(memory_bytes / kMemoryBytesPerElement, kElementLimitMin);
  const Status too_many =
      Error(Reason::kBatchTooLarge,
            fmt::format("the message has more than {} keys, operations or requests: split it",
                        elements_max));
  return std::make_unique<RequestReader>(
      executor,
      ArrivingRequests::Options{.bytes_max = memory_bytes / 8,
                                .message_bytes_max = raft::kPeerMessageBytesMax,
                                .pressure = std::move(pressure),
                                .refusal = ToGrpc(overloaded)},
      RequestReader::ElementLimit{elements_max, ToGrpc(too_many)}, builder);
}

}  // namespace flotilla
