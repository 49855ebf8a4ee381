// txn, txn list|show|abort.
#include <fmt/format.h>

#include <algorithm>
#include <iostream>
#include <set>
#include <sstream>
#include <tuple>

#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cli/write_guards.h"
#include "cmd/kvctl/cluster/asking.h"
#include "cmd/kvctl/cluster/locks.h"
#include "cmd/kvctl/cluster/names.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/table.h"
#include "cmd/kvctl/script/cancellable.h"
#include "cmd/kvctl/script/line_editor.h"
#include "cmd/kvctl/script/one_shot.h"
#include "cmd/kvctl/script/script_reader.h"
#include "cmd/kvctl/script/txn_script.h"

namespace flotilla::kvctl {
namespace {

struct TxnFlags {
  std::string file;
  std::string commands;
  std::string isolation = "serializable";
  bool read_only = false;
  bool pessimistic = false;
  std::string lifetime = "60s";
  std::string lock_timeout;
  std::optional<client::Fence> fence;
  OneShotText one_shot;
};

StatusOr<client::TransactionOptions> OptionsOf(const Session& session, const TxnFlags& flags) {
  client::TransactionOptions options{.fence = flags.fence};
  ASSIGN_OR_RETURN(options.isolation, IsolationNamed(flags.isolation));
  options.read_only = flags.read_only || session.flags.at != 0;
  options.read_timestamp = Timestamp(session.flags.at);
  ASSIGN_OR_RETURN(options.timeout, DurationOption("--lifetime", flags.lifetime));
  if (flags.pessimistic) options.locking = client::Locking::kPessimistic;
  if (!flags.lock_timeout.empty()) {
    ASSIGN_OR_RETURN(options.lock_timeout, DurationOption("--lock-timeout", flags.lock_timeout));
  } else {
    ASSIGN_OR_RETURN(const Duration timeout, session.Timeout());
    options.lock_timeout = std::min<Duration>(timeout, std::chrono::minutes(10));
  }
  return options;
}

bool IsExit(const ScriptCommand& command) {
  return command.words.size() == 1 && (command.Name() == "exit" || command.Name() == "quit");
}

// Up to its first error.
Status RunScript(Session& session, const client::TransactionOptions& options,
                 const std::string& name, std::istream& input) {
  TxnScript script(session, options, /*interactive=*/false);
  bool empty = true;
  const auto run = [&](const ScriptCommand& command) -> StatusOr<bool> {
    empty = false;
    if (IsExit(command)) return false;
    RETURN_IF_ERROR(script.Run(command));
    std::fflush(stdout);  // for a program that waits for it
    return true;
  };
  RETURN_IF_ERROR(ScriptReader(session, Dialect::kTxn, name).ForEach(input, run));
  if (empty) session.Warn(name + " has no command, so nothing was done");
  return script.Finish();
}

// Runs a typed line up to its first error. Returns whether to read another line.
StatusOr<bool> RunTypedLine(const Session& session, TxnScript& script, const std::string& line) {
  ASSIGN_OR_RETURN(const std::vector<ScriptCommand> commands,
                   ScriptReader(session, Dialect::kTxn, "").Parse(line));
  for (const ScriptCommand& command : commands) {
    if (IsExit(command)) return false;
    RETURN_IF_ERROR(script.Run(command));
  }
  return true;
}

// As RunTypedLine(), but Ctrl-C cancels the statement and rolls the transaction back.
StatusOr<bool> RunCancellably(Session& session, TxnScript& script, const CtrlC& ctrl_c,
                              const std::string& line) {
  const auto client = session.Client();
  if (line.empty() || !client.ok()) return RunTypedLine(session, script, line);
  StatusOr<bool> more = true;
  if (!RunOrShutDown(**client, ctrl_c, [&] { more = RunTypedLine(session, script, line); }))
    return more;
  const bool was_open = script.open();
  script.Finish().IgnoreError();
  session.ResetClient();
  if (ReasonOf(more.status()) == Reason::kOutcomeUnknown) return more;
  session.Note(was_open ? "\ncancelled; the transaction has been rolled back" : "\ncancelled");
  return more.value_or(true);
}

void RunInteractively(Session& session, const client::TransactionOptions& options) {
  TxnScript script(session, options, /*interactive=*/true);
  LineEditor editor("txn> ", TxnScript::Complete, HistoryFile());
  for (;;) {
    // With a star: a transaction is open.
    editor.SetPrompt(script.open() ? "txn*> " : "txn> ");
    const auto line = editor.Next();
    if (!line) session.PrintLine("");
    const StatusOr<bool> more =
        line ? RunCancellably(session, script, editor.ctrl_c(), *line) : false;
    if (!more.ok()) session.Fail(more.status());
    std::fflush(stdout);
    if (more.ok() && !*more) break;
  }
  session.exit_code = kDone;
  if (!script.Finish().ok()) session.Note("the transaction has been rolled back");
}

Status Transact(Session& session, const TxnFlags& flags) {
  if (!flags.one_shot.empty()) {
    if (flags.read_only || session.flags.at != 0 || flags.pessimistic ||
        flags.isolation != TxnFlags().isolation) {
      return Error(Reason::kBadRequest,
                   "--if, --then and --else cannot be combined with --read-only, --at, --isolation "
                   "or --pessimistic");
    }
    return RunOneShot(session, flags.one_shot, flags.fence);
  }
  ASSIGN_OR_RETURN(const client::TransactionOptions options, OptionsOf(session, flags));
  if (flags.file.empty() && flags.commands.empty() && LineEditor::AtTerminal()) {
    RETURN_IF_ERROR(session.ReadPassword().status());
    RunInteractively(session, options);
    return absl::OkStatus();
  }
  if (flags.commands.empty() && (flags.file.empty() || flags.file == "-")) {
    return RunScript(session, options, "standard input", std::cin);
  }
  std::string text = flags.commands;
  if (text.empty()) {
    ASSIGN_OR_RETURN(text, Session::ReadFile(flags.file));
  }
  std::istringstream input(text);
  return RunScript(session, options, flags.commands.empty() ? flags.file : "-c", input);
}

Status NotOpen(std::uint64_t id) {
  return Error(
      Reason::kTxnNotFound,
      fmt::format("transaction {} is not open on any reachable node: it has ended or is committing",
                  id));
}

// Of all nodes, oldest first.
StatusOr<std::vector<v1::TransactionStatus>> OpenTransactions(Session& session) {
  ASSIGN_OR_RETURN(const std::set<std::string> nodes, AnsweringNodes(session));
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  std::vector<v1::TransactionStatus> open;
  for (const std::string& node : nodes) {
    const auto some = admin->ListTransactions(node);
    if (some.ok()) {
      open.insert(open.end(), some->transactions().begin(), some->transactions().end());
      if (some->more()) {
        session.Warn(fmt::format("the list is truncated: {} has more, newer transactions", node));
      }
    } else {
      session.Warn(fmt::format("the list is incomplete: {}", MessageOf(some.status())));
    }
  }
  std::sort(open.begin(), open.end(),
            [](const auto& a, const auto& b) { return a.transaction_id() < b.transaction_id(); });
  return open;
}

// `only`: no others; 0: all.
Status ListTransactions(Session& session, std::uint64_t only) {
  ASSIGN_OR_RETURN(std::vector<v1::TransactionStatus> open, OpenTransactions(session));
  if (only != 0) {
    std::erase_if(open, [&](const auto& one) { return one.transaction_id() != only; });
    if (open.empty()) return NotOpen(only);
  }
  const Format format = session.FormatFor(true);
  Table table({">transaction", "node", ">age", "isolation", "locking", "phase", ">keys written",
               ">keys read"});
  JsonArray json;
  for (const v1::TransactionStatus& one : open) {
    const std::string isolation = Lower(v1::Isolation_Name(one.isolation()), "ISOLATION_");
    const std::string locking = Lower(v1::Locking_Name(one.locking()), "LOCKING_");
    const std::string phase = Lower(v1::TransactionPhase_Name(one.phase()), "TRANSACTION_PHASE_");
    const std::int64_t age_ms = one.age().seconds() * 1000 + one.age().nanos() / 1'000'000;
    const std::string age = fmt::format("{:.1f}s", static_cast<double>(age_ms) / 1000);
    if (format == Format::kJson) {
      json.Add(JsonObject()
                   .Number64("transaction_id", one.transaction_id())
                   .Number64("node_id", one.node_id())
                   .Number64("age_ms", static_cast<std::uint64_t>(age_ms))
                   .Text("isolation", isolation)
                   .Text("locking", locking)
                   .Text("phase", phase)
                   .Number64("keys_written", one.keys_written())
                   .Number64("keys_read", one.keys_read())
                   .str());
    } else if (format == Format::kPlain) {
      session.PrintLine(fmt::format("{}\tn{}\t{}\t{}\t{}", one.transaction_id(), one.node_id(), age,
                                    isolation, phase));
    } else {
      table.Add({fmt::format("{}", one.transaction_id()), fmt::format("n{}", one.node_id()), age,
                 isolation, locking, phase, fmt::format("{}", one.keys_written()),
                 fmt::format("{}", one.keys_read())});
    }
  }
  if (format == Format::kJson) {
    session.PrintLine(JsonObject().Raw("transactions", json.str()).str());
  } else if (format == Format::kTable) {
    session.Print(table.Render(session.Color()));
  }
  return absl::OkStatus();
}

// No node knows of the others' transactions: all of them are asked.
Status AbortTransaction(Session& session, std::uint64_t id) {
  ASSIGN_OR_RETURN(const std::set<std::string> nodes, AnsweringNodes(session));
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  Status last;
  for (const std::string& node : nodes) {
    last = admin->AbortTransaction(node, id);
    if (last.ok()) {
      Report(session, JsonObject().Number64("transaction_id", id).Text("address", node),
             fmt::format("transaction {} has been rolled back", id));
      return absl::OkStatus();
    }
    if (ReasonOf(last) != Reason::kTxnNotFound) return last;
  }
  return NotOpen(id);
}

}  // namespace

void AddTxnCommands(CLI::App& app, Session& session) {
  const auto run = [&session](const Status& status) {
    if (!status.ok()) session.Fail(status);
  };
  auto flags = std::make_shared<TxnFlags>();
  auto id = std::make_shared<std::uint64_t>(0);
  CLI::App* txn = AddCommand(
      app, "txn",
      "Run a transaction, or inspect and abort open ones.\n\n"
      "Reads statements from -c, -f or standard input; on a terminal it prompts for them. A script "
      "stops at its first error, and a transaction that was not committed is rolled back. The exit "
      "code is 4 after a conflict (retry the transaction) and 7 if the outcome of the commit is "
      "unknown.\n\n"
      "With --if, --then and --else, the whole transaction is one request: it checks the "
      "conditions and runs one of the two branches atomically. The exit code is 4 if a condition "
      "fails.",
      {{"Read one key and write two, atomically.",
        "kvctl txn -c 'get account/alice; put account/alice 90; put account/bob 60; commit'"},
       {"Lock a key before changing it.",
        "kvctl txn --pessimistic -c 'get color for update; put color green; commit'"},
       {"Run a conditional transaction in one request.",
        "kvctl txn --if 'color is green' --then 'put color blue' --else 'get color'"}});
  txn->require_subcommand(0, 1);
  CLI::Option* const file =
      AddOption(*txn, "-f,--file PATH", flags->file,
                "Read the statements from this file. `-` reads standard input.");
  CLI::Option* const commands = AddOption(*txn, "-c,--commands STATEMENTS", flags->commands,
                                          "Run these statements, separated by semicolons.")
                                    ->excludes(file);
  AddOption(*txn, "--if CONDITION", flags->one_shot.conditions,
            "A condition: `KEY is VALUE`, `KEY version N`, `KEY absent` or `KEY exists`. Repeat "
            "the option for more conditions.")
      ->allow_extra_args(false)
      ->excludes(file)
      ->excludes(commands);
  for (const auto& [name, side, what] :
       {std::tuple("--then STATEMENTS", &flags->one_shot.success,
                   "The put, delete and get statements to run if all conditions hold."),
        std::tuple("--else STATEMENTS", &flags->one_shot.failure,
                   "The put, delete and get statements to run if a condition fails.")}) {
    AddOption(*txn, name, *side, what)->excludes(file)->excludes(commands);
  }
  AddOption(
      *txn, "--isolation LEVEL", flags->isolation,
      "The isolation level: read-uncommitted, read-committed, repeatable-read or serializable.")
      ->default_str(flags->isolation);
  txn->add_flag("--read-only", flags->read_only, "Refuse writes. --at implies this.");
  txn->add_flag(
      "--pessimistic", flags->pessimistic,
      "Lock keys when they are written and, at the serializable level, when they are read.");
  AddOption(*txn, "--lock-timeout DURATION", flags->lock_timeout,
            "How long to wait for a lock. The default is the value of --timeout.");
  AddOption(*txn, "--lifetime DURATION", flags->lifetime,
            "Abort a transaction that is open for longer than this, at most 10m.")
      ->default_str(flags->lifetime);
  AddFenceOption(*txn, flags->fence);
  txn->callback([=, &session] {
    if (txn->get_subcommands().empty()) run(Transact(session, *flags));
  });
  constexpr char kIdHelp[] = "The transaction's ID, from `kvctl txn list`.";
  CLI::App* command =
      AddCommand(*txn, "list", "List the open transactions of all nodes, oldest first.",
                 {{"", "kvctl txn list"}});
  command->callback([=, &session] { run(ListTransactions(session, 0)); });
  command = AddCommand(*txn, "show", "Show an open transaction and the locks that it holds.",
                       {{"", "kvctl txn show 115964116992000001"}});
  command->add_option("TRANSACTION", *id, kIdHelp)->required();
  command->callback([=, &session] {
    Status status = ListTransactions(session, *id);
    if (status.ok()) status = ListLocks(session, *id);
    run(status);
  });
  command = AddCommand(*txn, "abort", "Roll back an open transaction and release its locks.",
                       {{"", "kvctl txn abort 115964116992000001"}});
  command->add_option("TRANSACTION", *id, kIdHelp)->required();
  command->callback([=, &session] { run(AbortTransaction(session, *id)); });
  txn->footer(kTxnCommands);  // Last, so that the subcommands do not inherit it.
}

}  // namespace flotilla::kvctl
