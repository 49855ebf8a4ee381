#include "shard/request/request_kinds.h"

#include <concepts>
#include <type_traits>

namespace flotilla {
namespace {

// Fails to compile, and names what is missing, unless the kind has a complete description.
template <class Call>
constexpr bool CheckDescription() {
  static_assert(DescribesRequest<Call>);
  using Traits = RequestTraits<Call>;
  if constexpr (StoreReadCall<Call>) static_assert(DescribesStoreRead<Call>);
  static_assert(
      std::is_constructible_v<GatewayResult, std::in_place_type_t<typename Traits::Result>>,
      "add the result type to GatewayResult");
  return true;
}

template <class... Calls>
constexpr bool CheckDescriptions(std::type_identity<std::variant<Calls...>>) {
  return (CheckDescription<Calls>() && ...);
}
static_assert(CheckDescriptions(std::type_identity<GatewayCall>()));

// What every request and every response weighs besides its variable part.
constexpr std::size_t kEnvelopeWeight = 64;

// Weighs a result by the description of the first kind that returns its type.
template <class Result, std::size_t kIndex = 0>
std::size_t WeighResult(const Result& result) {
  static_assert(kIndex < std::variant_size_v<GatewayCall>, "no kind of request has this result");
  using Traits = RequestTraits<std::variant_alternative_t<kIndex, GatewayCall>>;
  if constexpr (std::same_as<typename Traits::Result, Result>) {
    return Traits::ResultWeight(result);
  } else {
    return WeighResult<Result, kIndex + 1>(result);
  }
}

// Returns one field of the request's view. Selecting it inside the visit computes only that field.
template <auto kField>
auto ViewField(const GatewayRequest& request) {
  return std::visit(
      []<class Call>(const Call& call) {
        if constexpr (StoreReadCall<Call>) {
          return RequestTraits<Call>::View(call).*kField;
        } else {
          return ReadView{kv::Consistency::kLinearizable, Timestamp(), nullptr}.*kField;
        }
      },
      request.call);
}

}  // namespace

std::size_t WeightOf(const GatewayRequest& request) {
  const auto weigh = []<class Call>(const Call& call) { return RequestTraits<Call>::Weight(call); };
  return kEnvelopeWeight + std::visit(weigh, request.call);
}

std::size_t WeightOf(const GatewayAnswer& answer) {
  const auto weigh = [](const auto& result) { return WeighResult(result); };
  return kEnvelopeWeight + std::visit(weigh, answer.result);
}

std::size_t BulkWeightOf(const GatewayRequest& request) {
  return std::visit(
      []<class Call>(const Call& call) { return RequestTraits<Call>::BulkWeight(call); },
      request.call);
}

bool IsIdempotent(const GatewayRequest& request) {
  return std::visit(
      []<class Call>(const Call& call) { return RequestTraits<Call>::IsIdempotent(call); },
      request.call);
}

std::optional<BlockedTxn> BlockedTxnOf(const GatewayRequest& request) {
  return std::visit([]<class Call>(const Call& call) { return RequestTraits<Call>::Blocked(call); },
                    request.call);
}

std::string LoadSampleKeyOf(const GatewayRequest& request) {
  return std::visit(
      []<class Call>(const Call& call) { return RequestTraits<Call>::SampleKey(call); },
      request.call);
}

bool Fits(const GatewayRequest& request, const GatewayAnswer& answer) {
  return std::visit(
      [&]<class Call>(const Call& call) {
        using Result = typename RequestTraits<Call>::Result;
        const auto* const result = std::get_if<Result>(&answer.result);
        // The caller of a kind that has no result does not look at it.
        if (result == nullptr) return std::same_as<Result, std::monostate>;
        return RequestTraits<Call>::Matches(call, *result);
      },
      request.call);
}

kv::Consistency ConsistencyOf(const GatewayRequest& request) {
  return ViewField<&ReadView::consistency>(request);
}

const LockRequest* LockOf(const GatewayRequest& request) {
  return ViewField<&ReadView::lock>(request);
}

Timestamp AsOf(const GatewayRequest& request) { return ViewField<&ReadView::as_of>(request); }

ReadLength ReadLengthOf(const GatewayRequest& request) {
  return std::visit(
      []<class Call>(const Call& call) {
        if constexpr (StoreReadCall<Call>) {
          return RequestTraits<Call>::Length(call);
        } else {
          return ReadLength::kShort;
        }
      },
      request.call);
}

bool Eventual(const GatewayRequest& request) {
  return ConsistencyOf(request) == kv::Consistency::kEventual;
}

bool MayFollowerRead(const GatewayRequest& request) {
  return request.read_by != ReadBy::kLeader && request.read_by != ReadBy::kNearest &&
         !AsOf(request);
}

}  // namespace flotilla
