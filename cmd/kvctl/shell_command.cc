// shell: kvctl's commands one after another on one connection, with history and completion.
#include <cstdio>
#include <iostream>

#include "cmd/kvctl/app.h"
#include "cmd/kvctl/line_editor.h"
#include "cmd/kvctl/script_reader.h"

namespace flotilla::kvctl {
namespace {

constexpr char kHelp[] =
    "put, get, delete, cas, scan, count, sum, batch, txn, status, member, leader, snapshot, node,\n"
    "keyspace, shard, group, job, timestamp, bench, version: as on the command line, global flags\n"
    "included; `put --help` tells more. Words with blanks go in quotes. `exit` or Ctrl-D leaves.";

// Runs one command; false: the shell is to end.
bool RunShellCommand(Session& session, const ScriptCommand& command) {
  const std::string first = command.Name();
  if (first == "exit" || first == "quit") return false;
  if (first == "help") {
    session.PrintLine(kHelp);
    return true;
  }
  if (first == "shell") {
    session.Fail(kUsage, "this is the shell", "");
    return true;
  }
  // Flags given on one line do not stay for the next.
  const GlobalFlags flags = session.flags;
  RunCommandLine(session, command.words);
  session.flags = flags;
  std::fflush(stdout);
  return true;
}

void RunInteractively(Session& session) {
  LineEditor editor("kvctl> ", Complete, HistoryFile());
  for (;;) {
    const auto line = editor.Next();
    if (!line) {
      session.PrintLine("");
      break;
    }
    const auto commands = ScriptReader(session, Dialect::kShell, "").Parse(*line);
    if (!commands.ok()) {
      session.Fail(commands.status());
    } else if (!commands->empty() && !RunShellCommand(session, commands->front())) {
      break;
    }
  }
  session.exit_code = kDone;
}

// Commands from a pipe: the first that fails ends it, with its exit code.
void RunScript(Session& session) {
  const auto run = [&session](const ScriptCommand& command) {
    session.script_position = command.Where();
    const bool more = RunShellCommand(session, command) && session.exit_code == kDone;
    session.script_position.clear();
    return more;
  };
  const Status read =
      ScriptReader(session, Dialect::kShell, "standard input").ForEach(std::cin, run);
  if (!read.ok()) session.Fail(read);
}

}  // namespace

void AddShellCommand(CLI::App& app, Session& session) {
  CLI::App* command =
      app.add_subcommand("shell", "Type commands one after another; also from a pipe");
  command->callback([&session] {
    session.in_shell = true;
    if (LineEditor::AtTerminal()) {
      RunInteractively(session);
    } else {
      RunScript(session);
    }
  });
}

}  // namespace flotilla::kvctl
