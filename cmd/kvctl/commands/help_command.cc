// The `help` command, and the help of the program as a whole.
#include <fmt/format.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/text_input.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cli/mistakes.h"

namespace flotilla::kvctl {
namespace {

struct HelpTopic {
  std::string title;
  std::vector<std::string> commands;
};

std::vector<HelpTopic> HelpTopics() {
  return {
      {"Data commands",
       {"put", "get", "delete", "cas", "scan", "count", "sum", "batch", "export", "import",
        "history", "timestamp"}},
      {"Transaction and coordination commands", {"txn", "watch", "lease", "lock", "elect"}},
      {"Keyspace and shard commands", {"keyspace", "shard", "group", "replica"}},
      {"Cluster commands", {"status", "doctor", "member", "leader", "node", "job"}},
      {"Security commands", {"cert", "auth", "user", "role", "tenant"}},
      {"Maintenance commands",
       {"backup", "restore", "recover", "upgrade", "vacuum", "verify", "lost-writes"}},
      {"Tool commands", {"shell", "bench", "debug", "completion", "version", "help"}},
  };
}

constexpr char kProgramDescription[] =
    "Read, write and administer a Flotilla cluster.\n\n"
    "Run `kvctl help COMMAND` for the arguments, options and examples of a command. The options "
    "below are global: they may come before or after any command. Results go to standard output, "
    "and messages go to standard error.";

constexpr char kProgramFooter[] =
    "Values:\n"
    "  DURATION   A number with a unit, such as 500ms, 30s, 5m or 1h.\n"
    "  SIZE       A number of bytes, with an optional unit, such as 256, 4KiB or 64MiB.\n"
    "  TIMESTAMP  A time such as 2026-01-31T12:00:00Z, a key's version, or `kvctl timestamp` "
    "output.\n"
    "  KEY        Any bytes. Put `--` before a key or value that starts with a dash.\n"
    "\n"
    "Environment:\n"
    "  KVCTL_ENDPOINTS  The nodes to connect to when --endpoints is not given.\n"
    "  KVCTL_PASSWORD   The password of --user.\n"
    "  NO_COLOR         If set, results are printed without color.\n"
    "\n"
    "Exit codes:\n"
    "  0  Success.\n"
    "  1  An error that no other code describes.\n"
    "  2  Invalid command, option or argument.\n"
    "  3  The key does not exist.\n"
    "  4  A condition failed, the transaction conflicted with another, or a lock is not held.\n"
    "  5  The cluster is unavailable, or the request timed out.\n"
    "  6  The request was refused: too large, over a limit, or the disk is full.\n"
    "  7  The outcome is unknown: the write or change may or may not have taken effect.\n"
    "  8  The operation is not allowed.\n"
    "  9  `kvctl status`, `kvctl doctor` or `kvctl verify` found a problem.";

void ShowHelp(Session& session, const CLI::App& app, const std::vector<std::string>& path) {
  const CLI::App* command = &app;
  for (const std::string& word : path) {
    const auto found = command->get_subcommands(
        [&word](const CLI::App* one) { return one->get_name() == ToLowerAscii(word); });
    if (found.empty()) {
      session.Fail(kUsage, UnknownCommand(*command, word),
                   fmt::format("see `{} --help`", PathOf(command)));
      return;
    }
    command = found.front();
  }
  session.Print(HelpOf(*command));
}

}  // namespace

std::string HelpOf(const CLI::App& command) {
  return command.get_formatter()->make_help(&command, "", CLI::AppFormatMode::Normal);
}

void AddHelpCommand(CLI::App& app, Session& session) {
  auto path = std::make_shared<std::vector<std::string>>();
  CLI::App* const command = AddCommand(app, "help", "Show the help of kvctl or of a command.",
                                       {{"", "kvctl help keyspace create"}});
  command->add_option("COMMAND", *path, "A command, optionally followed by its subcommand.");
  command->callback([path, &app, &session] { ShowHelp(session, app, *path); });
}

void DescribeProgram(CLI::App& app) {
  std::vector<std::string> titles;
  for (const auto& [title, commands] : HelpTopics()) {
    titles.push_back(title);
    for (const std::string& name : commands) app.get_subcommand(name)->group(title);
  }
  app.description(kProgramDescription);
  app.footer(kProgramFooter);
  UseHelpFormat(
      app,
      {{"Write a key and read it back. `kvd --dev` starts a local cluster to try this on.",
        "kvctl put color blue\nkvctl get color"},
       {"Check the health of a cluster on other machines.",
        "kvctl --endpoints db1:7101,db2:7101 status"}},
      std::move(titles));
}

}  // namespace flotilla::kvctl
