#include "cmd/kvctl/script/script_reader.h"

#include <fmt/format.h>

#include <optional>

#include "base/text_input.h"

namespace flotilla::kvctl {
namespace {

// A generated file may have the same flaw on every line.
constexpr int kRepeatedWarningsMax = 3;
// In one string. Beyond this, they are the line ends of a file in which a quote is not closed.
constexpr int kQuotedCarriageReturnsMax = 100;

}  // namespace

StatusOr<std::vector<ScriptCommand>> ScriptReader::Parse(std::string_view text) {
  warning_counts_.clear();
  return Report(ParseLine(text, dialect_), name_);
}

Status ScriptReader::ForEach(std::istream& input, const Handler& handler) {
  LineReader lines(input);
  const auto source = [&] { return fmt::format("{}:{}", name_, lines.line_number()); };
  while (std::optional<std::string> text = lines.Next()) {
    ParsedLine line = ParseLine(*text, dialect_);
    for (int joined = 0; line.ends_in_string && joined < kQuotedCarriageReturnsMax; ++joined) {
      if (!lines.JoinAtCarriageReturn(*text)) break;
      line = ParseLine(*text, dialect_);
    }
    ASSIGN_OR_RETURN(const std::vector<ScriptCommand> commands, Report(std::move(line), source()));
    for (const ScriptCommand& command : commands) {
      const StatusOr<bool> more = handler(command);
      if (!more.ok()) return Annotate(more.status(), command.Where());
      if (!*more) return absl::OkStatus();
    }
  }
  if (lines.error().empty()) return absl::OkStatus();
  return Error(Reason::kBadRequest, fmt::format("{}: {}", source(), lines.error()));
}

StatusOr<std::vector<ScriptCommand>> ScriptReader::Report(ParsedLine line,
                                                          const std::string& source) {
  const auto located = [&](const SyntaxNote& note) {
    return fmt::format("{}{}: {}", source.empty() ? "column " : source + ":", note.column,
                       note.message);
  };
  if (line.error) return Error(Reason::kBadRequest, located(*line.error));
  for (const SyntaxNote& warning : line.warnings) {
    const int count = ++warning_counts_[warning.message];
    if (count > kRepeatedWarningsMax) continue;
    session_.Warn(located(warning) +
                  (count == kRepeatedWarningsMax ? " (further ones are not reported)" : ""));
  }
  for (ScriptCommand& command : line.commands) command.source = source;
  return std::move(line.commands);
}

}  // namespace flotilla::kvctl
