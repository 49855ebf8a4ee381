#include "shard/request/long_reads.h"

#include <utility>

#include "shard/request/request_kinds.h"

namespace flotilla {

bool ReadsMuch(const GatewayRequest& request) {
  return ReadLengthOf(request) != ReadLength::kShort;
}

Duration PatienceOf(const GatewayRequest& request, MonoTime now) {
  constexpr int kPartOfTimeLeft = 20;
  if (ReadLengthOf(request) != ReadLength::kThrottled) return Duration(0);
  return (request.deadline - now) / kPartOfTimeLeft;
}

void PostLongRead(Executor& executor, const GatewayRequest& request, MonoTime now,
                  Closure evaluate) {
  const ReadLength length = ReadLengthOf(request);
  if (length <= ReadLength::kList) {
    executor.PostScan(/*urgent=*/length == ReadLength::kCatchUp, std::move(evaluate));
  } else {
    executor.PostLong(PatienceOf(request, now), std::move(evaluate));
  }
}

}  // namespace flotilla
