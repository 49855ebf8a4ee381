// shell: kvctl's commands one after another, typed with history and completion, or from a pipe.
#include <cstdio>
#include <iostream>

#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/script/cancellable.h"
#include "cmd/kvctl/script/line_editor.h"
#include "cmd/kvctl/script/script_reader.h"

namespace flotilla::kvctl {
namespace {

constexpr char kHelp[] =
    "\nIn this shell, type commands without `kvctl`, and quote words that contain spaces.\n"
    "Ctrl-C cancels the line or the running command. `exit` or Ctrl-D leaves.";

// Commands copied from the help or the manual begin with the program's name.
ScriptCommand WithoutProgramName(ScriptCommand command) {
  if (command.words.size() > 1 && command.Name() == "kvctl") {
    command.words.erase(command.words.begin());
    command.columns.erase(command.columns.begin());
  }
  return command;
}

bool IsShellExit(const ScriptCommand& command) {
  return command.Name() == "exit" || command.Name() == "quit";
}

// Runs one command; false: the shell is to end.
bool RunShellCommand(Session& session, const ScriptCommand& command) {
  const std::string first = command.Name();
  if (IsShellExit(command)) return false;
  if (first == "shell") {
    session.Fail(kUsage, "you are already in the shell", "type a command, or `help` to list them");
    return true;
  }
  // Flags given on one line do not stay for the next.
  const GlobalFlags flags = session.flags;
  RunCommandLine(session, command.words);
  session.flags = flags;
  if (first == "help" && command.words.size() == 1) session.PrintLine(kHelp);
  std::fflush(stdout);
  return true;
}

void RunInteractively(Session& session) {
  if (const Status asked = session.ReadPassword().status(); !asked.ok()) {
    session.Fail(asked);
    return;
  }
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
    } else if (!commands->empty()) {
      const ScriptCommand command = WithoutProgramName(commands->front());
      if (IsShellExit(command)) break;
      RunInChildProcess(session, editor.ctrl_c(), [&] { RunShellCommand(session, command); });
    }
  }
  session.exit_code = kDone;
}

// Commands from a pipe: the first that fails ends it, with its exit code.
void RunScript(Session& session) {
  const auto run = [&session](const ScriptCommand& command) {
    session.script_position = command.Where();
    const bool more =
        RunShellCommand(session, WithoutProgramName(command)) && session.exit_code == kDone;
    session.script_position.clear();
    return more;
  };
  const Status read =
      ScriptReader(session, Dialect::kShell, "standard input").ForEach(std::cin, run);
  if (!read.ok()) session.Fail(read);
}

}  // namespace

void AddShellCommand(CLI::App& app, Session& session) {
  CLI::App* command = AddCommand(
      app, "shell",
      "Run kvctl commands at an interactive prompt, or from a pipe.\n\n"
      "The leading `kvctl` of a command is optional. Global options given to `kvctl shell` apply "
      "to every "
      "command; those on a line apply to that line only. Tab completes commands and options, "
      "Ctrl-C cancels the line or the running command, and `exit` or Ctrl-D leaves. The history is "
      "kept in $XDG_STATE_HOME/kvctl_history, or else in ~/.kvctl_history.\n\n"
      "Commands from a pipe share one connection. The first one that fails ends the shell with its "
      "exit code.",
      {{"", "kvctl shell"},
       {"Run a script.", "printf 'put color blue\\nget color\\n' | kvctl shell"}});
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
