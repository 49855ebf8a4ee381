#include "cmd/kvctl/cli/app.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/arguments.h"
#include "base/text_input.h"
#include "cmd/kvctl/cli/mistakes.h"
#include "cmd/kvctl/cli/option_values.h"

namespace flotilla::kvctl {
namespace {

// Where several words may come, CLI11 takes "[a,b]" for a and b, unless it ends otherwise. Nobody's
// word holds a NUL.
void MarkBrackets(std::vector<std::string>& words) {
  for (std::string& word : words) {
    if (word.starts_with('[') && word.ends_with(']')) word.push_back('\0');
  }
}
std::string Unmarked(std::string word) {
  if (word.starts_with('[') && word.ends_with('\0')) word.pop_back();
  return word;
}

void CheckWords(CLI::App& app) {
  for (CLI::Option* const option : OwnOptions(app)) {
    NormalizeValues(*option);
    if (option->get_items_expected_max() > 0) option->transform(Unmarked);
  }
  for (CLI::App* const command : app.get_subcommands({})) CheckWords(*command);
}

void AddGlobalOptions(CLI::App& app, Session& session) {
  GlobalFlags& flags = session.flags;
  CLI::Option* const endpoints =
      AddOption(app, "--endpoints HOST:PORT,...", flags.endpoints,
                "Nodes to connect to. Any node serves any request.")
          ->default_str(fmt::format("{}", fmt::join(GlobalFlags().endpoints, ",")))
          ->delimiter(',')
          ->allow_extra_args(false);  // what follows is the command's
  // In a shell the flags that it was started with stand, and they go before the environment.
  if (!session.in_shell) endpoints->envname("KVCTL_ENDPOINTS");
  const auto add_tls_option = [&](const char* usage, std::string& path, const char* variable,
                                  const char* description) {
    // An unset shell variable must not silently turn TLS off.
    CLI::Option* const option =
        AddOption(app, usage, path, description)->check([](const std::string& given) {
          return given.empty() ? "the path is empty" : "";
        });
    if (!session.in_shell) option->envname(variable);
  };
  add_tls_option(
      "--tls-dir PATH", flags.tls_dir, "KVCTL_TLS_DIR",
      "Use TLS with ca.crt of this directory, and with its root.crt and root.key if it has them.");
  add_tls_option("--tls-ca PATH", flags.tls_files.ca, "KVCTL_TLS_CA",
                 "Use TLS, and trust the authorities in this file.");
  add_tls_option("--tls-cert PATH", flags.tls_files.cert, "KVCTL_TLS_CERT",
                 "The client's certificate.");
  add_tls_option("--tls-key PATH", flags.tls_files.key, "KVCTL_TLS_KEY",
                 "The key of that certificate.");
  CLI::Option* const user =
      AddOption(app, "--user NAME", flags.user,
                "Act as this user: with its certificate in --tls-dir, or else with its password.")
          ->check(
              [](const std::string& given) { return given.empty() ? "the name is empty" : ""; });
  if (!session.in_shell) user->envname("KVCTL_USER");
  add_tls_option("--password-file PATH", flags.password_file, "KVCTL_PASSWORD_FILE",
                 "Read the user's password from this file, not from KVCTL_PASSWORD or a prompt.");
  CLI::Option* const plaintext = app.add_flag(
      "--plaintext-password", flags.plaintext_password,
      "Send passwords even without TLS, to nodes with --auth-rules etcd. Anyone on the network "
      "can read them.");
  if (!session.in_shell) plaintext->envname("KVCTL_PLAINTEXT_PASSWORD");
  AddOption(app, "--keyspace NAME", flags.keyspace,
            "The keyspace to use. Without it, data commands use `default`, and listings and vacuum "
            "cover all keyspaces.");
  AddOption(app, "--timeout DURATION", flags.timeout, "Time limit of each request.")
      ->default_str(GlobalFlags().timeout);
  AddOption(app, "--consistency LEVEL", flags.consistency,
            "Read consistency: linearizable, session, bounded, eventual or snapshot. The default "
            "is the strongest that the keyspace offers.")
      ->check(CLI::IsMember({"linearizable", "session", "bounded", "eventual", "snapshot"}));
  app.add_option("--at", flags.at, "Read a snapshot as of this time or cluster timestamp.")
      ->type_name("TIMESTAMP")
      ->transform(TimestampValue);
  AddOption(app, "--staleness DURATION", flags.staleness,
            "Maximum age of the data that a bounded read returns.")
      ->default_str(GlobalFlags().staleness);
  AddOption(app, "--session TOKEN", flags.session,
            "Read your own writes across commands. Pass `begin` first, then the token that the "
            "previous command printed.");
  AddOption(app, "-o,--output FORMAT", flags.output,
            "Output format: table, json or plain. The default is table for lists on a terminal, "
            "and plain otherwise.")
      ->check(CLI::IsMember({"table", "json", "plain"}));
  app.add_flag("--hex", flags.hex, "Read and print keys and values in hexadecimal.");
  app.add_flag("--no-color", flags.no_color, "Print without color.");
  app.add_flag("-v,--verbose", flags.verbose,
               "Print details, such as versions, to standard error.");
  app.set_version_flag("--version", std::string());  // RunCommandLine() prints the version.
}

// The words that `option` accepts, which CLI11 lists in its type name as "TEXT:{a,b}".
std::vector<std::string> ChoicesOf(const CLI::Option& option) {
  const std::string type = option.get_type_name();
  const std::size_t open = type.find('{');
  if (open == std::string::npos) return {};
  return SplitCommaList(type.substr(open + 1, type.find('}') - open - 1));
}

// The global options and the commands on single keys.
std::unique_ptr<CLI::App> BuildDataApp(Session& session) {
  auto app = std::make_unique<CLI::App>("", "kvctl");
  GlobalFlags& flags = session.flags;
  app->fallthrough();
  app->ignore_case();  // of command names; each command inherits this
  app->require_subcommand(1);
  AddGlobalOptions(*app, session);
  app->parse_complete_callback([&flags, &session, parsed = app.get()] {
    if (const auto staleness = DurationOption("--staleness", flags.staleness); !staleness.ok()) {
      throw CLI::ValidationError(std::string(MessageOf(staleness.status())));
    }
    const bool snapshot = flags.consistency == "snapshot";
    if (snapshot != (flags.at != 0) && (snapshot || !flags.consistency.empty())) {
      throw CLI::ValidationError(
          snapshot ? "--consistency snapshot needs --at TIMESTAMP"
                   : "--at reads a snapshot, so it cannot be used with --consistency " +
                         flags.consistency);
    }
    ReviewOptions(*parsed, session);
  });
  AddDataCommands(*app, session);
  return app;
}

std::unique_ptr<CLI::App> BuildApp(Session& session) {
  auto app = BuildDataApp(session);
  AddScanCommand(*app, session);
  AddCountCommands(*app, session);
  AddBatchCommand(*app, session);
  AddExportCommand(*app, session);
  AddImportCommand(*app, session);
  AddTxnCommands(*app, session);
  AddWatchCommand(*app, session);
  AddLeaseCommands(*app, session);
  AddLockCommands(*app, session);
  AddElectCommand(*app, session);
  AddHistoryCommand(*app, session);
  AddStatusCommand(*app, session);
  AddDoctorCommand(*app, session);
  AddDebugCommands(*app, session);
  AddBackupCommands(*app, session);
  AddCertCommands(*app, session);
  AddAuthCommands(*app, session);
  AddUserCommands(*app, session);
  AddRoleCommands(*app, session);
  AddTenantCommands(*app, session);
  AddRecoverCommand(*app, session);
  AddUpgradeCommands(*app, session);
  AddMemberCommands(*app, session);
  AddNodeCommands(*app, session);
  AddKeyspaceCommands(*app, session);
  AddShardCommands(*app, session);
  AddGroupCommands(*app, session);
  AddReplicaCommands(*app, session);
  AddLostWritesCommands(*app, session);
  AddJobCommands(*app, session);
  AddVacuumCommands(*app, session);
  AddVerifyCommand(*app, session);
  AddBenchCommand(*app, session);
  AddShellCommand(*app, session);
  AddCompletionCommands(*app, session);
  AddHelpCommand(*app, session);
  DescribeProgram(*app);
  CheckWords(*app);
  return app;
}

// Defining all commands takes longer than a request, and a shell would do it for each line of a
// script. A line with options gets all of them, since it may ask for help.
std::unique_ptr<CLI::App> BuildAppFor(Session& session, const std::vector<std::string>& words) {
  const auto is_option = [](const std::string& word) { return word.starts_with('-'); };
  if (!session.in_shell || words.empty() || std::ranges::any_of(words, is_option)) {
    return BuildApp(session);
  }
  auto app = BuildDataApp(session);
  const auto is_named = [&](CLI::App* command) { return command->check_name(words.front()); };
  if (app->get_subcommands(is_named).empty()) return BuildApp(session);
  CheckWords(*app);
  return app;
}

}  // namespace

int RunCommandLine(Session& session, const std::vector<std::string>& words) {
  session.exit_code = kDone;
  const auto app = BuildAppFor(session, words);
  if (words.empty()) {
    session.Note(HelpOf(*app));
    return session.Fail(kUsage, "no command given", "choose one of the commands above");
  }
  try {
    std::vector<std::string> given = ForParser(words);
    MarkBrackets(given);
    app->parse(std::move(given));
    session.TellSession();
  } catch (const CLI::CallForHelp&) {
    session.Print(HelpOf(*Innermost(app.get())));
  } catch (const CLI::CallForVersion&) {
    if (app->get_subcommands().empty()) {
      // Recent versions of CLI11 report --version before they store the other options.
      for (const std::string& format : app->get_option("--output")->results()) {
        session.flags.output = ToLowerAscii(format);
      }
      PrintProgramVersion(session);
    } else {
      // `cas KEY VALUE --version 5` must not look like a success.
      session.Fail(kUsage, "--version shows kvctl's version and cannot be used with a command",
                   fmt::format("see `{} --help`", PathOf(Innermost(app.get()))));
    }
  } catch (const CLI::ParseError& error) {
    session.Fail(kUsage, Explain(*app, error),
                 fmt::format("see `{} --help`", PathOf(Innermost(app.get()))));
  }
  return session.exit_code;
}

std::vector<std::string> Complete(const std::vector<std::string>& words) {
  Session session(stdout, stderr);
  const auto app = BuildApp(session);
  const CLI::App* at = app.get();
  for (std::size_t i = 0; i + 1 < words.size(); ++i) {
    for (const CLI::App* sub : at->get_subcommands([](const CLI::App*) { return true; })) {
      if (sub->get_name() == ToLowerAscii(words[i])) {
        if (sub->get_name() != "help") at = sub;  // `help` is followed by a command.
        break;
      }
    }
  }
  const std::string part = words.empty() ? std::string() : words.back();
  std::vector<std::string> candidates;
  const auto offer = [&](const std::string& candidate) {
    if (candidate.rfind(part, 0) == 0 && !candidate.empty()) candidates.push_back(candidate);
  };
  if (words.size() > 1 && words[words.size() - 2].starts_with('-')) {
    for (const CLI::App* from = at; from != nullptr; from = from->get_parent()) {
      const CLI::Option* const option = from->get_option_no_throw(words[words.size() - 2]);
      if (option == nullptr || option->get_items_expected_max() == 0) continue;
      for (const std::string& choice : ChoicesOf(*option)) offer(choice);
      return candidates;
    }
  }
  for (const CLI::App* sub : at->get_subcommands([](const CLI::App*) { return true; })) {
    offer(sub->get_name());
  }
  if (part.rfind('-', 0) == 0) {
    for (const CLI::App* from = at; from != nullptr; from = from->get_parent()) {
      for (const CLI::Option* option : from->get_options()) {
        for (const std::string& name : option->get_lnames()) offer("--" + name);
      }
    }
  }
  std::sort(candidates.begin(), candidates.end());
  candidates.erase(std::unique(candidates.begin(), candidates.end()), candidates.end());
  return candidates;
}

}  // namespace flotilla::kvctl
