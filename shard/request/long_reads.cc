#include "shard/request/long_reads.h"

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

}  // namespace flotilla
