// Defines commands and options together with their help. tests/cluster/tools/ops_help_test.py runs
// every example, and scripts/reference.py generates docs/kvctl.md from the help.
#pragma once

#include <CLI/CLI.hpp>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/help_format.h"

namespace flotilla::kvctl {

// The first line of `description` is the summary that the help of `parent` lists.
inline CLI::App* AddCommand(CLI::App& parent, const std::string& name,
                            const std::string& description, std::vector<HelpExample> examples) {
  CLI::App* const command = parent.add_subcommand(name, description);
  UseHelpFormat(*command, std::move(examples));
  return command;
}

// Adds an option that takes a value. `usage` is its names and the name of the value, such as
// "-f,--file PATH". The option's type_name() stays CLI11's, because NormalizeValues() reads it.
template <class T>
CLI::Option* AddOption(CLI::App& command, const std::string& usage, T& value,
                       const std::string& description) {
  const std::size_t space = usage.find(' ');
  return command.add_option(usage.substr(0, space), value, description)
      ->option_text(usage.substr(space + 1));
}

// Adds an option or argument whose value may be the empty string. Newer releases of CLI11 would
// leave `value` unset for that.
inline CLI::Option* AddOptionalText(CLI::App& command, const std::string& name,
                                    std::optional<std::string>& value,
                                    const std::string& description) {
  return command.add_option_function<std::string>(
      name, [&value](const std::string& text) { value = text; }, description);
}

// Adds --no-wait to a command that starts a job.
inline void AddNoWaitFlag(CLI::App& command, bool& wait) {
  command.add_flag("!--no-wait", wait,
                   "Print the job's ID and return without waiting for the job to finish.");
}

inline constexpr char kNodeHelp[] = "The node's ID (3 or n3) or its address (HOST:PORT).";

}  // namespace flotilla::kvctl
