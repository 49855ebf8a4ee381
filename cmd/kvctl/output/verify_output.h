// Formats the results of `kvctl verify`. Pure functions.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "flotilla/v1/verify.pb.h"

namespace flotilla::kvctl {

struct VerifiedShard {
  // Empty for the directory.
  std::string keyspace;
  std::uint64_t bytes_read = 0;
  v1::ShardVerification report = {};
};

enum class VerifyOutcome : std::uint8_t { kEqual, kIncomplete, kDiffers };

// A difference outweighs a replica that was not checked.
VerifyOutcome OutcomeOf(const VerifiedShard& shard);
std::size_t CountOutcomes(const std::vector<VerifiedShard>& shards, VerifyOutcome outcome);

// Returns a key as people should see it.
using ShowKey = std::function<std::string(std::string_view)>;

// One row for the replicas that are equal, one for each range that differs, and one for
// each replica that could not be read to the end. The cells are those of kVerifyColumns.
inline const std::vector<std::string> kVerifyColumns = {">shard",  "keyspace", ">index",
                                                        "replica", "result",   "detail"};
std::vector<std::vector<std::string>> VerifyRows(const VerifiedShard& shard, const ShowKey& show);

std::string VerifyJson(const std::vector<VerifiedShard>& shards, VerifyOutcome outcome);

}  // namespace flotilla::kvctl
