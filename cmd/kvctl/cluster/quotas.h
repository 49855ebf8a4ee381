// The quota of a keyspace: its options, and how it is shown.
#pragma once

#include <CLI/CLI.hpp>
#include <cstdint>
#include <optional>

#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/table.h"
#include "flotilla/v1/directory.pb.h"

namespace flotilla::kvctl {

struct QuotaFlags {
  std::optional<std::uint64_t> bytes;
  std::optional<std::uint32_t> rate;
  std::optional<std::uint32_t> watches;
  std::optional<std::uint32_t> leases;

  bool given() const { return bytes || rate || watches || leases; }
};

// `default_bytes` is for the help.
void AddQuotaFlags(CLI::App& command, QuotaFlags& flags, const std::string& default_bytes = "");
v1::Quota QuotaOf(const QuotaFlags& flags);

JsonObject QuotaJson(const v1::Quota& quota);
// One row for each limit that the keyspace has.
void AddQuotaRows(const v1::Keyspace& keyspace, Table& table);

}  // namespace flotilla::kvctl
