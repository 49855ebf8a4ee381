#include "cmd/kvctl/cli/mistakes.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <string_view>

#include "base/text_input.h"

namespace flotilla::kvctl {
namespace {

// What to use instead of a command of etcdctl; empty for any other word.
std::string_view EtcdctlAdvice(std::string_view word) {
  if (word == "del") return "use `kvctl delete KEY` or `kvctl delete --prefix PREFIX`";
  if (word == "endpoint" || word == "health") return "use `kvctl status`";
  return "";
}

std::string Meant(const std::string& nearest) {
  return nearest.empty() ? "" : fmt::format("; did you mean {}?", nearest);
}

std::vector<std::string> SubcommandsOf(const CLI::App& app) {
  std::vector<std::string> names;
  for (const CLI::App* command : app.get_subcommands([](const CLI::App*) { return true; })) {
    names.push_back(command->get_name());
  }
  return names;
}

std::vector<std::string> FlagsOf(const CLI::App* app) {
  std::vector<std::string> flags;
  for (; app != nullptr; app = app->get_parent()) {
    for (const CLI::Option* option : app->get_options()) {
      for (const std::string& name : option->get_lnames()) flags.push_back("--" + name);
    }
  }
  return flags;
}

}  // namespace

const CLI::App* Innermost(const CLI::App* app) {
  for (auto parsed = app->get_subcommands(); !parsed.empty(); parsed = app->get_subcommands()) {
    app = parsed.front();
  }
  return app;
}

std::string PathOf(const CLI::App* app) {
  std::string path = app->get_name();
  for (const CLI::App* up = app->get_parent(); up != nullptr; up = up->get_parent()) {
    path.insert(0, up->get_name() + " ");
  }
  return path;
}

std::string Nearest(const std::string& word, const std::vector<std::string>& candidates) {
  std::string nearest;
  std::size_t best = std::max<std::size_t>(1, word.size() / 3) + 1;
  for (const std::string& candidate : candidates) {
    const std::size_t distance = EditDistance(word, candidate);
    if (distance < best) {
      best = distance;
      nearest = candidate;
    }
  }
  return nearest;
}

std::string UnknownCommand(const CLI::App& parent, const std::string& word) {
  if (const std::string_view advice = EtcdctlAdvice(word);
      !advice.empty() && parent.get_parent() == nullptr) {
    return fmt::format("unknown command '{}'; {}", word, advice);
  }
  const std::string nearest = Nearest(word, SubcommandsOf(parent));
  if (nearest.empty() && PathOf(&parent) == "kvctl lock") {
    return fmt::format("unknown command '{}'; to take a lock, use `kvctl lock run NAME -- COMMAND`",
                       word);
  }
  return fmt::format("unknown command '{}'{}", word, Meant(nearest));
}

std::string Explain(const CLI::App& app, const CLI::ParseError& error) {
  const CLI::App* innermost = Innermost(&app);
  const auto extras = app.remaining(true);
  // The command is the mistake, not its options. In `endpoint status`, CLI11 finds `status`.
  if (!extras.empty() &&
      (innermost == &app ? !EtcdctlAdvice(extras.front()).empty()
                         : extras.front() == "endpoint" && PathOf(innermost) == "kvctl status")) {
    return UnknownCommand(app, extras.front());
  }
  const auto flag = std::find_if(extras.begin(), extras.end(), [](const std::string& extra) {
    return extra.size() > 1 && extra[0] == '-';
  });
  if (flag != extras.end()) {
    const std::string name = flag->substr(0, flag->find('='));
    if (name == "--prefix" && PathOf(innermost) == "kvctl get") {
      return "unknown option --prefix; use `kvctl scan --prefix PREFIX` to read keys by prefix";
    }
    if (PathOf(innermost) == "kvctl lock run" && innermost->count("COMMAND") > 0) {
      return fmt::format("unknown option {} (put `--` before a command that has options){}", name,
                         Meant(Nearest(name, FlagsOf(innermost))));
    }
    return fmt::format("unknown option {}{}", name, Meant(Nearest(name, FlagsOf(innermost))));
  }
  const auto commands = SubcommandsOf(*innermost);
  if (!commands.empty()) {
    if (!extras.empty()) return UnknownCommand(*innermost, extras.front());
    // `txn` also runs without a subcommand, so its error is about something else.
    if (innermost->get_require_subcommand_min() > 0 && error.get_name() == "RequiredError") {
      if (innermost == &app) return "no command given";
      return fmt::format("`{}` needs a subcommand: {}", PathOf(innermost),
                         fmt::join(commands, ", "));
    }
  }
  if (!extras.empty()) return fmt::format("unexpected argument '{}'", extras.front());
  const std::string text = error.what();
  return text.substr(0, text.find('\n'));
}

}  // namespace flotilla::kvctl
