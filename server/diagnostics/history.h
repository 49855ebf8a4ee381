// Adds up the load histories of several nodes. Pure.
#pragma once

#include <chrono>
#include <cstdint>
#include <span>

#include "flotilla/internal/inspection.pb.h"

namespace flotilla::diagnostics {

inline constexpr std::chrono::milliseconds kSamplePeriod = std::chrono::seconds(2);
inline constexpr std::chrono::seconds kHistoryLength = std::chrono::minutes(10);

// Nodes sample at different times, so each point takes every node's latest sample up to its time.
// The samples' ages count from `now_ms`. Times for which no node has a sample are left out.
google::protobuf::RepeatedPtrField<v1::LoadSample> MergeHistories(
    std::span<const internal::InspectionResponse* const> nodes, std::int64_t now_ms,
    std::chrono::seconds length);

}  // namespace flotilla::diagnostics
