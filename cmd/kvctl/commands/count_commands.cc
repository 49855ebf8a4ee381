// count, sum: reckoned where the rows are.
#include <fmt/format.h>

#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cluster/names.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/table.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

struct CountFlags {
  std::string prefix;
  std::string from;
  std::string to;
  std::string is;
  std::string contains;
  std::string begins;
};

Status Count(Session& session, const CountFlags& flags, const CLI::App& given, bool sum) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::AggregateRequest request;
  request.mutable_header()->set_keyspace(session.flags.keyspace);
  session.SetConsistency(request);
  request.set_add_up(sum);
  ASSIGN_OR_RETURN(*request.mutable_prefix(), session.Argument(flags.prefix));
  ASSIGN_OR_RETURN(*request.mutable_start(), session.Argument(flags.from));
  ASSIGN_OR_RETURN(*request.mutable_end(), session.Argument(flags.to));
  if (given.count("--value-is") > 0) {
    ASSIGN_OR_RETURN(*request.mutable_value_is(), session.Argument(flags.is));
  } else if (given.count("--value-contains") > 0) {
    ASSIGN_OR_RETURN(*request.mutable_value_contains(), session.Argument(flags.contains));
  } else if (given.count("--value-prefix") > 0) {
    ASSIGN_OR_RETURN(*request.mutable_value_prefix(), session.Argument(flags.begins));
  }
  ASSIGN_OR_RETURN(const v1::AggregateResponse total, admin->Aggregate(request));
  session.NoteToken(total.header().session());
  const Format format = session.FormatFor(false);
  if (format == Format::kTable) {
    Table table({">keys", ">bytes"});
    table.Add({fmt::format("{}", total.count()), HumanBytes(total.bytes())});
    if (sum) {
      table = Table({">sum", ">keys", ">not integers", ">bytes"});
      table.Add({fmt::format("{}", total.sum()), fmt::format("{}", total.count()),
                 fmt::format("{}", total.not_integers()), HumanBytes(total.bytes())});
    }
    session.Print(table.Render(session.Color()));
    return absl::OkStatus();
  }
  JsonObject json;
  json.Number64("count", total.count()).Number64("bytes", total.bytes());
  if (sum) {
    json.Text("sum", fmt::format("{}", total.sum())).Number64("not_integers", total.not_integers());
  }
  Report(session, json, fmt::format("{}", sum ? total.sum() : std::int64_t(total.count())));
  if (sum && total.not_integers() > 0) {
    session.Detail(fmt::format("skipped {} of {} values that are not integers",
                               total.not_integers(), total.count()));
  }
  return absl::OkStatus();
}

}  // namespace

void AddCountCommands(CLI::App& app, Session& session) {
  auto flags = std::make_shared<CountFlags>();
  const auto add = [&](const char* name, const char* help, std::vector<HelpExample> examples,
                       bool sum) {
    CLI::App* command = AddCommand(app, name, help, std::move(examples));
    CLI::Option* prefix = AddOption(*command, "--prefix PREFIX", flags->prefix,
                                    "Include only keys that start with this prefix.");
    AddOption(*command, "--from KEY", flags->from,
              "Start of the range, inclusive. The default is the first key.")
        ->excludes(prefix);
    AddOption(*command, "--to KEY", flags->to,
              "End of the range, exclusive. By default the range has no end.")
        ->excludes(prefix);
    CLI::Option* is = AddOption(*command, "--value-is VALUE", flags->is,
                                "Include only keys with exactly this value.");
    CLI::Option* contains = AddOption(*command, "--value-contains TEXT", flags->contains,
                                      "Include only keys whose value contains this text.")
                                ->excludes(is);
    AddOption(*command, "--value-prefix PREFIX", flags->begins,
              "Include only keys whose value starts with this prefix.")
        ->excludes(is)
        ->excludes(contains);
    command->callback([=, &session] {
      const Status status = Count(session, *flags, *command, sum);
      if (!status.ok()) session.Fail(status);
    });
  };
  add("count",
      "Count keys.\n\nThe nodes do the counting, so no keys or values are transferred. Give either "
      "a prefix or a range, and at most one --value filter.",
      {{"", "kvctl count --prefix user/"},
       {"Count the keys with a given value.", "kvctl count --value-is blue"}},
      false);
  add("sum",
      "Add up the values that are decimal integers.\n\nThe nodes compute the sum and skip other "
      "values. Give either a prefix or a range, and at most one --value filter.",
      {{"", "kvctl sum --prefix account/"}}, true);
}

}  // namespace flotilla::kvctl
