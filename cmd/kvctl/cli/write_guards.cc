#include "cmd/kvctl/cli/write_guards.h"

#include <fmt/format.h>

#include <string>
#include <utility>

#include "cmd/kvctl/cli/command.h"
#include "cmd/kvctl/cli/option_values.h"

namespace flotilla::kvctl {

void AddLeaseOption(CLI::App& command, std::uint64_t& lease_id) {
  AddOption(command, "--lease ID", lease_id,
            "Attach the key to this lease, so that it is deleted when the lease ends.")
      ->type_name("ID")
      ->transform(LeaseIdValue)
      ->check([](const std::string& id) { return id == "0" ? kNoLeaseId : ""; });
}

void AddFenceOption(CLI::App& command, std::optional<client::Fence>& fence) {
  const auto parse = [&fence](const std::string& text) {
    StatusOr<client::Fence> parsed = client::ParseFence(text);
    if (!parsed.ok()) {
      throw CLI::ValidationError(
          fmt::format("--fence: {}, as `kvctl lock run` sets it in FLOTILLA_FENCE",
                      MessageOf(parsed.status())));
    }
    fence = *std::move(parsed);
  };
  command
      .add_option_function<std::string>(
          "--fence", parse,
          "Write only while the lock with this fence, from `kvctl lock run` or `kvctl elect`, is "
          "still held. Otherwise the exit code is 4.")
      ->option_text("FENCE");
}

}  // namespace flotilla::kvctl
