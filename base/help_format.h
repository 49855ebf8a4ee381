// The layout of `--help`, shared by kvd and kvctl. scripts/reference.py parses this layout to
// generate the reference pages and the man pages, so the two change together.
//
//   Usage: kvctl put [OPTIONS] KEY [VALUE]
//
//   The description. Its first line is the summary that the parent command lists.
//
//   Options:                                   <- one section per CLI11 group
//     -f, --file PATH         The text. [default: default_str()] [env: envname()]
//
//   Examples:
//     # The comment.
//     kvctl put color blue
//
//   The footer.
//
// In the description and the footer each line is wrapped on its own, and a line that starts with a
// space is printed unchanged. An unindented line that is Capitalized and ends with a colon, such as
// "Exit codes:", starts a section. An option's value name is its option_text(), or else its
// type_name().
#pragma once

#include <CLI/CLI.hpp>
#include <algorithm>
#include <memory>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

namespace flotilla {

struct HelpExample {
  std::string comment;  // One sentence; may be empty.
  std::string command;  // A shell command. Printed unchanged; may have several lines.
};

// The options that `app` itself defines. Recent versions of CLI11 also return from get_options()
// those that it accepts on behalf of its parents.
template <class App>
auto OwnOptions(App& app) {
  auto options = app.get_options();
  if (app.get_parent() == nullptr) return options;
  const auto inherited = app.get_parent()->get_options();
  std::erase_if(options, [&inherited](const CLI::Option* option) {
    return std::ranges::find(inherited, option) != inherited.end();
  });
  return options;
}

class HelpFormatter final : public CLI::FormatterBase {
 public:
  static constexpr std::size_t kWidth = 100;

  // Groups named in `group_order` come first, in that order; the rest follow as they were defined.
  HelpFormatter(std::vector<HelpExample> examples, std::vector<std::string> group_order)
      : examples_(std::move(examples)), group_order_(std::move(group_order)) {}

  std::string make_help(const CLI::App* app, std::string /*name*/,
                        CLI::AppFormatMode /*mode*/) const override {
    std::string text = Usage(*app) + "\n" + Paragraphs(app->get_description());
    for (const Section& section : Sections(*app)) {
      if (!section.body.empty()) text += "\n" + section.title + ":\n" + section.body;
    }
    if (!examples_.empty()) text += "\nExamples:\n" + Examples();
    if (!app->get_footer().empty()) text += "\n" + Paragraphs(app->get_footer());
    return text;
  }

 private:
  static constexpr std::size_t kOptionColumn = 32;
  static constexpr std::size_t kCommandColumn = 20;

  struct Section {
    std::string title;
    std::string body;
  };

  static std::vector<std::string> Split(const std::string& text, char separator) {
    std::vector<std::string> parts;
    std::istringstream stream(text);
    for (std::string part; std::getline(stream, part, separator);) parts.push_back(part);
    return parts;
  }

  // Fills lines with `words`. The first line starts with `line`, the others with `indent`.
  static std::string Wrap(std::string line, const std::string& indent,
                          const std::vector<std::string>& words) {
    std::string text;
    bool has_word = false;
    for (const std::string& word : words) {
      if (has_word && line.size() + 1 + word.size() > kWidth) {
        text += std::exchange(line, indent) + "\n";
        has_word = false;
      }
      line += has_word ? " " + word : word;
      has_word = true;
    }
    line.erase(line.find_last_not_of(' ') + 1);
    return text + line + "\n";
  }

  static std::string Paragraphs(const std::string& source) {
    std::string text;
    for (const std::string& line : Split(source, '\n')) {
      text += line.starts_with(' ') ? line + "\n" : Wrap("", "", Split(line, ' '));
    }
    return text;
  }

  // At least two spaces, or a line break, separate the term from its text.
  static std::string Item(const std::string& term, const std::vector<std::string>& words,
                          std::size_t column) {
    const std::string indent(column, ' ');
    std::string head = "  " + term;
    if (head.size() + 2 > column) return head + "\n" + Wrap(indent, indent, words);
    head.resize(column, ' ');
    return Wrap(head, indent, words);
  }

  // "KEY" or "KEY..." for an argument, "-f, --file PATH" for an option.
  static std::string Term(const CLI::Option& option) {
    if (!option.nonpositional()) {
      return option.get_name(true) + (option.get_items_expected_max() > 1 ? "..." : "");
    }
    std::string term;
    for (const std::string& name : option.get_snames()) term += ", -" + name;
    for (const std::string& name : option.get_lnames()) term += ", --" + name;
    term.erase(0, 2);
    if (option.get_items_expected_max() == 0) return term;
    if (!option.get_option_text().empty()) return term + " " + option.get_option_text();
    // CLI11 appends ":" and the description of each validator. The colon of HOST:PORT stays.
    std::string value = option.get_type_name();
    if (const std::size_t port = value.find(":PORT"); port != std::string::npos) {
      value = value.substr(0, value.find(':', port + 1));
    } else {
      value = value.substr(0, value.find(':'));
    }
    return value.empty() ? term : term + " " + value;
  }

  static std::string OptionItem(const CLI::App& app, const CLI::Option& option) {
    std::string description = option.get_description();
    if (&option == app.get_help_ptr()) description = "Show this help.";
    if (&option == app.get_version_ptr()) description = "Show the version.";
    std::replace(description.begin(), description.end(), '\n', ' ');
    std::vector<std::string> words = Split(description, ' ');
    if (option.nonpositional() && option.get_required()) words.emplace_back("[required]");
    if (option.get_items_expected_max() > 0 && !option.get_default_str().empty()) {
      words.push_back("[default: " + option.get_default_str() + "]");
    }
    if (!option.get_envname().empty()) words.push_back("[env: " + option.get_envname() + "]");
    return Item(Term(option), words, kOptionColumn);
  }

  static std::vector<const CLI::App*> Commands(const CLI::App& app) {
    return app.get_subcommands([](const CLI::App* command) {
      return !command->get_name().empty() && !command->get_group().empty();
    });
  }

  static std::string Usage(const CLI::App& app) {
    std::string path = app.get_name();
    for (const CLI::App* up = app.get_parent(); up != nullptr; up = up->get_parent()) {
      path.insert(0, up->get_name() + " ");
    }
    std::string usage = "Usage: " + path + " [OPTIONS]";
    for (const CLI::Option* option : OwnOptions(app)) {
      if (option->get_group().empty()) continue;
      if (option->get_required()) {
        usage += " " + Term(*option);
      } else if (!option->nonpositional()) {
        usage += " [" + Term(*option) + "]";
      }
    }
    if (!Commands(app).empty()) {
      usage += app.get_require_subcommand_min() > 0 ? " COMMAND" : " [COMMAND]";
    }
    return usage + "\n";
  }

  // The default groups are spelled differently from one version of CLI11 to the next.
  static std::string Title(const std::string& group) {
    if (group == "OPTIONS") return "Options";
    return group == "Subcommands" || group == "SUBCOMMANDS" ? "Commands" : group;
  }

  std::vector<Section> Sections(const CLI::App& app) const {
    std::vector<Section> sections = {{.title = "Arguments", .body = ""}};
    for (const std::string& group : group_order_) sections.push_back({.title = group, .body = ""});
    const auto add = [&sections](const std::string& title, const std::string& item) {
      auto found = std::ranges::find(sections, title, &Section::title);
      if (found == sections.end()) found = sections.insert(found, {.title = title, .body = ""});
      found->body += item;
    };
    for (const CLI::App* command : Commands(app)) {
      const std::string description = command->get_description();
      const std::string summary = description.substr(0, description.find('\n'));
      add(Title(command->get_group()),
          Item(command->get_name(), Split(summary, ' '), kCommandColumn));
    }
    const CLI::App* root = &app;
    while (root->get_parent() != nullptr) root = root->get_parent();
    for (const CLI::Option* option : OwnOptions(app)) {
      // A command's --help is listed once, with the global options.
      if (option->get_group().empty() || (root != &app && option == app.get_help_ptr())) continue;
      add(option->nonpositional() ? Title(option->get_group()) : "Arguments",
          OptionItem(app, *option));
    }
    if (root == &app) return sections;
    for (const CLI::Option* option : root->get_options()) {
      if (option->get_group().empty() || option == root->get_version_ptr()) continue;
      const bool shadowed = option != root->get_help_ptr() &&
                            std::ranges::any_of(OwnOptions(app), [option](const CLI::Option* own) {
                              return own->check_name(option->get_name());
                            });
      if (!shadowed) add("Global options", OptionItem(*root, *option));
    }
    return sections;
  }

  std::string Examples() const {
    std::string text;
    for (const HelpExample& example : examples_) {
      if (!text.empty()) text += "\n";
      if (!example.comment.empty()) text += Wrap("  # ", "  # ", Split(example.comment, ' '));
      for (const std::string& line : Split(example.command, '\n')) text += "  " + line + "\n";
    }
    return text;
  }

  std::vector<HelpExample> examples_;
  std::vector<std::string> group_order_;
};

// Gives `app` the layout above. Call it for the program and for each command, because a command
// otherwise inherits the examples of its parent.
inline void UseHelpFormat(CLI::App& app, std::vector<HelpExample> examples,
                          std::vector<std::string> group_order = {}) {
  app.formatter(std::make_shared<HelpFormatter>(std::move(examples), std::move(group_order)));
}

}  // namespace flotilla
