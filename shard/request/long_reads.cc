#include "shard/request/long_reads.h"

#include <cstddef>
#include <variant>

#include "kv/mvcc/page_builder.h"

namespace flotilla {
namespace {

// A page that may have more rows leaves the processor to others.
constexpr std::size_t kQuickRowsMax = 1'000;

// Who locks keeps others waiting, and is not held back.
bool IsPaced(const GatewayRequest& request) {
  const auto* const scan = std::get_if<ScanCall>(&request.call);
  return scan != nullptr && scan->request.paced && !scan->lock;
}

}  // namespace

bool ReadsMuch(const GatewayRequest& request) {
  if (std::holds_alternative<AggregateCall>(request.call) || IsPaced(request)) return true;
  const auto* const scan = std::get_if<ScanCall>(&request.call);
  return scan != nullptr && kv::LimitOf(scan->request) > kQuickRowsMax;
}

Duration PatienceOf(const GatewayRequest& request, MonoTime now) {
  constexpr int kPartOfTimeLeft = 20;
  return IsPaced(request) ? (request.deadline - now) / kPartOfTimeLeft : Duration(0);
}

}  // namespace flotilla
