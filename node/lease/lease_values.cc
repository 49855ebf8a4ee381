#include "node/lease/lease_values.h"

#include <chrono>

#include "flotilla/internal/lease_rows.pb.h"

namespace flotilla {
namespace {

std::uint64_t InMilliseconds(Duration time) {
  return static_cast<std::uint64_t>(std::chrono::ceil<std::chrono::milliseconds>(time).count());
}

}  // namespace

std::string EncodeLeaseState(const LeaseInfo& lease) {
  internal::LeaseStateRow state;
  state.set_ttl_ms(InMilliseconds(lease.ttl));
  state.set_owner(lease.owner);
  state.set_space(lease.space.mask);
  state.set_account(lease.account);
  return state.SerializeAsString();
}

std::optional<LeaseInfo> DecodeLeaseState(LeaseId id, const std::string& row) {
  internal::LeaseStateRow state;
  if (!state.ParseFromString(row)) return std::nullopt;
  return LeaseInfo{.id = id,
                   .ttl = std::chrono::milliseconds(state.ttl_ms()),
                   .owner = state.owner(),
                   .space = {state.space()},
                   .account = state.account()};
}

LeaseRenewal LeaseRenewal::Decode(const std::string& row) {
  internal::LeaseRenewalRow message;
  if (!message.ParseFromString(row)) return {};
  LeaseRenewal renewal{std::chrono::milliseconds(message.remaining_ms())};
  for (const std::uint64_t node : message.monitors()) renewal.monitors.emplace(node);
  return renewal;
}

std::string LeaseRenewal::Encode() const {
  internal::LeaseRenewalRow message;
  message.set_remaining_ms(InMilliseconds(remaining));
  for (const NodeId node : monitors) message.add_monitors(node.value());
  return message.SerializeAsString();
}

}  // namespace flotilla
