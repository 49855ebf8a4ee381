// ScriptReader: turns the input of `batch`, `txn` and the shell into commands, and reports its
// errors and warnings with their positions.
#pragma once

#include <functional>
#include <istream>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/status.h"
#include "cmd/kvctl/cli/session.h"
#include "cmd/kvctl/script/script_syntax.h"

namespace flotilla::kvctl {

class ScriptReader {
 public:
  // Returns whether to go on reading.
  using Handler = std::function<StatusOr<bool>(const ScriptCommand&)>;

  // `name` stands in front of positions: a path, "standard input" or an option. It is empty for a
  // terminal. Warnings go to `session`, which must outlive the reader.
  ScriptReader(const Session& session, Dialect dialect, std::string name)
      : session_(session), dialect_(dialect), name_(std::move(name)) {}

  // Parses a line that was typed, or the value of an option. BAD_REQUEST names the column.
  StatusOr<std::vector<ScriptCommand>> Parse(std::string_view text);

  // Calls `handler` for each command as soon as its line has arrived. Stops at the first error, and
  // returns it with its position.
  Status ForEach(std::istream& input, const Handler& handler);

 private:
  // `source` is the position of the line.
  StatusOr<std::vector<ScriptCommand>> Report(ParsedLine line, const std::string& source);

  const Session& session_;
  const Dialect dialect_;
  const std::string name_;
  std::map<std::string, int> warning_counts_;  // by message
};

}  // namespace flotilla::kvctl
