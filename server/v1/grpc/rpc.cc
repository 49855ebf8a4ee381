#include "server/v1/grpc/rpc.h"

#include <algorithm>

#include "server/v1/codec/api_codec.h"

namespace flotilla {

MonoTime DeadlineOf(const grpc::CallbackServerContext& context, const Clock& clock,
                    Duration fallback) {
  const gpr_timespec deadline = gpr_convert_clock_type(context.raw_deadline(), GPR_CLOCK_MONOTONIC);
  const gpr_timespec left = gpr_time_sub(deadline, gpr_now(GPR_CLOCK_MONOTONIC));
  if (gpr_time_cmp(deadline, gpr_inf_future(GPR_CLOCK_MONOTONIC)) == 0) {
    return clock.Now() + fallback;
  }
  constexpr std::int64_t kSecondsMax = 50 * 86'400;  // far from the clock's end
  return clock.Now() + std::chrono::seconds(std::min<std::int64_t>(left.tv_sec, kSecondsMax)) +
         std::chrono::nanoseconds(left.tv_nsec);
}

grpc::Status ToGrpc(const Status& status) {
  if (status.ok()) return grpc::Status::OK;
  google::rpc::Status details;
  EncodeError(status, details);
  return {static_cast<grpc::StatusCode>(status.code()), details.message(),
          details.SerializeAsString()};
}

}  // namespace flotilla
