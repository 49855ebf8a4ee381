// The syntax of kvctl's scripts: how a line divides into commands and words. docs/input.md
// describes it for users. These functions are pure; script_reader.h does the reading and reporting.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace flotilla::kvctl {

// Quotes and escapes are the same everywhere. The dialects differ in `;` and `#`.
enum class Dialect {
  // One command a line. `#` starts a comment at the start of the line, or as `# text` after
  // the required arguments.
  kBatch,
  // Like kBatch. A quote also opens a string after the `=` of an option: --prefix="a b".
  kShell,
  // `;` separates commands, and `#` at the start of any word starts a comment.
  kTxn,
  // Words only, without separators and comments: the conditions of `txn --if`.
  kWords,
};

// Columns count characters, from 1.
struct ScriptCommand {
  std::vector<std::string> words;  // never empty
  std::vector<int> columns;        // one for each word
  // The column of the comment that ends the command; 0 if there is none.
  int comment_column = 0;
  std::string source;  // such as "file:3"; ScriptReader sets it

  // The first word in lower case.
  std::string Name() const;
  // `source`, followed by the column unless the command starts its line.
  std::string Where() const;
  // "expected USAGE", followed by the likely reason why the command does not have `expected_words`
  // words: a comment, a missing word or a value with spaces.
  std::string Expected(std::string_view usage, std::size_t expected_words) const;
};

struct SyntaxNote {
  int column = 0;
  std::string message;
};

struct ParsedLine {
  std::vector<ScriptCommand> commands;  // empty after an error
  // Text that has a meaning, but probably not the one that its author intended.
  std::vector<SyntaxNote> warnings;
  std::optional<SyntaxNote> error;
  bool ends_in_string = false;  // the error is a quote that is not closed
};

ParsedLine ParseLine(std::string_view line, Dialect dialect);

}  // namespace flotilla::kvctl
