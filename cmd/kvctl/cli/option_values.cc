#include "cmd/kvctl/cli/option_values.h"

#include <fmt/format.h>

#include <cstdint>
#include <string_view>
#include <vector>

#include "base/address.h"
#include "base/text_input.h"
#include "base/units.h"
#include "cmd/kvctl/cli/mistakes.h"

namespace flotilla::kvctl {
namespace {

// What an empty value does, for the options where that can destroy or misplace data.
struct EmptyValueEffect {
  std::string_view command;
  const char* option;
  std::string_view effect;
};

constexpr EmptyValueEffect kEmptyValueEffects[] = {
    {"kvctl delete", "--from", "the range starts at the first key"},
    {"kvctl delete", "--to", "the range extends to the last key"},
    {"kvctl delete", "--prefix", "it is ignored"},
    {"kvctl delete", "KEY", "it is ignored"},
    {"kvctl put", "--ttl", "the key never expires"},
    {"kvctl cas", "--ttl", "the key never expires"},
    {"kvctl txn", "--then", "nothing is done if the conditions hold"},
    {"kvctl txn", "--file", "the commands come from standard input"},
    {"kvctl txn", "--commands", "the commands come from standard input"},
    {"kvctl shard move", "--from", "a replica is added and none is removed"},
    {"kvctl shard move", "--to", "the replica is removed and none is added"},
    {"kvctl keyspace create", "--retention", "the default retention applies"},
    {"kvctl keyspace alter", "--retention", "the retention does not change"},
    {"kvctl leader transfer", "NODE", "the cluster chooses the new leader"}};

template <class T>
T ValueOrThrow(StatusOr<T> parsed) {
  if (!parsed.ok()) throw CLI::ValidationError(std::string(MessageOf(parsed.status())));
  return *std::move(parsed);
}

// Returns nullptr if the command has no such option, or if it was not given.
const std::string* GivenValue(const CLI::App& command, const char* name) {
  const CLI::Option* const option = command.get_option_no_throw(name);
  return option == nullptr || option->results().empty() ? nullptr : &option->results().back();
}

void WarnOfEmptyValues(const CLI::App& command, const Session& session) {
  const std::string path = PathOf(&command);
  const auto warn = [&](std::string_view option, std::string_view effect) {
    session.Warn(fmt::format("{} is empty, so {}; is a shell variable not set?", option, effect));
  };
  const auto filled = [&](const char* option) {
    const std::string* const value = GivenValue(command, option);
    return value != nullptr && !value->empty();
  };
  // `delete` refuses to run if all of these are empty.
  const bool refused = path == "kvctl delete" && !filled("KEY") && !filled("--prefix") &&
                       !filled("--from") && !filled("--to");
  if (refused) return;
  const bool deletes_range = filled("--from") || filled("--to");
  for (const auto& [name, option, effect] : kEmptyValueEffects) {
    if (name != path || GivenValue(command, option) == nullptr || filled(option)) continue;
    warn(option, path == "kvctl delete" && !deletes_range ? "it is ignored" : effect);
  }
  if (!session.flags.keyspace_given || !session.flags.keyspace.empty()) return;
  if (path == "kvctl vacuum run") {
    warn("--keyspace", "all keyspaces are vacuumed");
  } else if (path == "kvctl delete" || path == "kvctl batch" || path == "kvctl txn" ||
             (path == "kvctl cas" && command.count("--delete") > 0)) {
    warn("--keyspace", "this acts on the keyspace \"default\"");
  }
}

// A cluster timestamp is about 10^17 or more. Unix times in seconds, milliseconds and microseconds
// are in this range, which as timestamps ends in 1971.
bool LooksLikeUnixTime(std::uint64_t timestamp) {
  return timestamp >= 1'000'000'000 && timestamp < 10'000'000'000'000'000;
}

}  // namespace

std::string SizeValue(const std::string& text) {
  return std::to_string(ValueOrThrow(ParseSize(text)));
}

std::string TimestampValue(const std::string& text) {
  return std::to_string(ValueOrThrow(ParseTimestamp(text)).value());
}

std::string LeaseIdValue(const std::string& text) {
  // With the prefix too, ParseUnsigned() accepts nothing but hexadecimal digits.
  StatusOr<std::uint64_t> id = ParseUnsigned(text);
  if (!id.ok()) id = ParseUnsigned("0x" + std::string(TrimSpace(text)));
  if (!id.ok()) throw CLI::ValidationError(kNoLeaseId);
  return std::to_string(*id);
}

void NormalizeValues(CLI::Option& option) {
  const std::string type = option.get_type_name();
  if (type.starts_with("UINT") || type.starts_with("INT")) {
    // CLI11 alone reads "010" as eight and "" as zero, and lets "-5" wrap around.
    const bool is_signed = type.starts_with("INT");
    const bool is_limit = option.check_lname("limit");
    option.transform([is_signed, is_limit](const std::string& text) {
      if (is_limit && text == "-1") return std::to_string(UINT64_MAX);  // no limit, as in SQLite
      const std::string sign = is_signed && text.starts_with('-') ? "-" : "";
      return sign + std::to_string(ValueOrThrow(ParseUnsigned(text.substr(sign.size()))));
    });
  } else if (type.starts_with("TEXT:{")) {
    option.transform([](const std::string& text) { return ToLowerAscii(TrimSpace(text)); });
  }
}

void ReviewOptions(const CLI::App& app, Session& session) {
  GlobalFlags& flags = session.flags;
  std::vector<std::string> endpoints;
  for (const std::string& given : flags.endpoints) {
    for (const std::string& one : SplitAddressList(given)) {
      // A command that connects reports the invalid ones; `kvctl version` need not.
      endpoints.push_back(ParseEndpoint(one).value_or(one));
    }
  }
  flags.endpoints = std::move(endpoints);
  flags.endpoints_given |= app.count("--endpoints") > 0;
  flags.timeout_given |= app.count("--timeout") > 0;
  flags.keyspace_given |= app.count("--keyspace") > 0;

  const CLI::App& command = *Innermost(&app);
  WarnOfEmptyValues(command, session);
  if (const std::string* const size = GivenValue(command, "--max-lag-bytes")) {
    if (const auto warning = BareSizeWarning(*size)) session.Warn("--max-lag-bytes: " + *warning);
  }
  if (app.count("--at") > 0 && LooksLikeUnixTime(flags.at)) {
    session.Warn(
        fmt::format("--at {} looks like a Unix time, but is read as a cluster timestamp "
                    "before 1972: write a time such as 2026-01-31T12:00:00Z",
                    flags.at));
  }
}

}  // namespace flotilla::kvctl
