#include "cmd/kvctl/cluster/quotas.h"

#include <fmt/format.h>

#include "cmd/kvctl/cli/command.h"
#include "cmd/kvctl/cli/option_values.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {

void AddQuotaFlags(CLI::App& command, QuotaFlags& flags, const std::string& default_bytes) {
  AddOption(command, "--quota-bytes SIZE", flags.bytes,
            "Refuse puts while the keys and values have this size. 0 means no limit, as for the "
            "other quotas.")
      ->type_name("SIZE")
      ->transform(SizeValue)
      ->default_str(default_bytes);
  AddOption(command, "--quota-rate N", flags.rate,
            "Admit this many requests per second on each node.");
  AddOption(command, "--quota-watches N", flags.watches, "Allow this many watches on each node.");
  AddOption(command, "--quota-leases N", flags.leases, "Allow this many leases.");
}

v1::Quota QuotaOf(const QuotaFlags& flags) {
  v1::Quota quota;
  if (flags.bytes) quota.set_bytes(*flags.bytes);
  if (flags.rate) quota.set_requests_per_second(*flags.rate);
  if (flags.watches) quota.set_watches(*flags.watches);
  if (flags.leases) quota.set_leases(*flags.leases);
  return quota;
}

JsonObject QuotaJson(const v1::Quota& quota) {
  return JsonObject()
      .Number64("bytes", quota.bytes())
      .Number64("requests_per_second", quota.requests_per_second())
      .Number64("watches", quota.watches())
      .Number64("leases", quota.leases());
}

void AddQuotaRows(const v1::Keyspace& keyspace, Table& table) {
  const v1::Quota& quota = keyspace.quota();
  if (quota.bytes() != 0) {
    table.Add({"quota of bytes", fmt::format("{}, of which {} are used", HumanBytes(quota.bytes()),
                                             HumanBytes(keyspace.used_bytes()))});
  }
  if (quota.requests_per_second() != 0)
    table.Add({"quota of requests",
               fmt::format("{} a second on each node", quota.requests_per_second())});
  if (quota.watches() != 0)
    table.Add({"quota of watches", fmt::format("{} on each node", quota.watches())});
  if (quota.leases() != 0) table.Add({"quota of leases", fmt::format("{}", quota.leases())});
}

}  // namespace flotilla::kvctl
