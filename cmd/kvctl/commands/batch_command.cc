// batch: several writes from a file, all or nothing.
#include <fmt/format.h>

#include <sstream>

#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cli/write_guards.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/text.h"
#include "cmd/kvctl/script/script_reader.h"

namespace flotilla::kvctl {
namespace {

constexpr char kFormat[] =
    "File format:\n"
    "  put KEY VALUE         Write a key.\n"
    "  delete KEY            Delete a key.\n"
    "  delete-range FROM TO  Delete the keys from FROM (inclusive) to TO (exclusive).\n\n"
    "Write one operation per line. `#` starts a comment. Quote words that contain spaces. The "
    "escapes `\\n`, `\\t` and `\\xNN` work everywhere except in single quotes. The file may be "
    "UTF-8 or UTF-16, with any line endings.";

Status AddOperation(const Session& session, const ScriptCommand& command,
                    client::WriteBatch& batch) {
  const std::string name = command.Name();
  const std::string_view usage = name == "put"            ? "put KEY VALUE"
                                 : name == "delete"       ? "delete KEY"
                                 : name == "delete-range" ? "delete-range FROM TO"
                                                          : "";
  if (usage.empty()) {
    return Error(
        Reason::kBadRequest,
        fmt::format("expected `put KEY VALUE`, `delete KEY` or `delete-range FROM TO`, but "
                    "found `{}`; a comment starts with `#`",
                    Escape(command.words.front().substr(0, 40))));
  }
  const std::size_t words = name == "delete" ? 2 : 3;
  if (command.words.size() != words) {
    return Error(Reason::kBadRequest, command.Expected(usage, words));
  }
  std::vector<std::string> arguments;
  for (std::size_t i = 1; i < words; ++i) {
    ASSIGN_OR_RETURN(arguments.emplace_back(), session.Argument(command.words[i]));
  }
  if (name == "put") {
    batch.Put(arguments[0], arguments[1]);
  } else if (name == "delete") {
    batch.Delete(arguments[0]);
  } else {
    constexpr const char* kEffects[] = {"FROM is empty, so the range starts at the first key",
                                        "TO is empty, so the range extends to the last key"};
    for (std::size_t i = 0; i < arguments.size(); ++i) {
      if (!arguments[i].empty()) continue;
      session.Warn(fmt::format("{}:{}: {}", command.source, command.columns[i + 1], kEffects[i]));
    }
    batch.DeleteRange(arguments[0], arguments[1]);
  }
  return absl::OkStatus();
}

StatusOr<client::WriteBatch> Parse(const Session& session, const std::string& file,
                                   const std::string& text) {
  client::WriteBatch batch;
  std::istringstream input(text);
  const auto add = [&](const ScriptCommand& command) -> StatusOr<bool> {
    RETURN_IF_ERROR(AddOperation(session, command, batch));
    return true;
  };
  RETURN_IF_ERROR(ScriptReader(session, Dialect::kBatch, file).ForEach(input, add));
  if (batch.empty())
    return Error(Reason::kBadRequest,
                 file + " has no operations: see `kvctl help batch` for the format");
  return batch;
}

Status Batch(Session& session, const std::string& file, const client::WriteOptions& options) {
  ASSIGN_OR_RETURN(const std::string text, Session::ReadFile(file));
  ASSIGN_OR_RETURN(const client::WriteBatch batch,
                   Parse(session, file == "-" ? "standard input" : file, text));
  ASSIGN_OR_RETURN(auto* const client, session.Client());
  ASSIGN_OR_RETURN(const client::BatchResult result, client->Write(batch, options));
  if (session.FormatFor(false) == Format::kJson) {
    session.PrintLine(JsonObject()
                          .Number64("operations", batch.size())
                          .Number64("version", result.version.value())
                          .Number64("deleted", result.deleted)
                          .str());
  } else {
    session.PrintLine(fmt::format("ok: {} operations", batch.size()));
    session.Detail(
        fmt::format("version {}, {} keys deleted", result.version.value(), result.deleted));
  }
  return absl::OkStatus();
}

}  // namespace

void AddBatchCommand(CLI::App& app, Session& session) {
  auto file = std::make_shared<std::string>();
  CLI::App* command = AddCommand(
      app, "batch",
      "Apply a file of writes atomically.\n\nEither all operations take effect or none does, even "
      "across shards. A batch holds up to 100,000 operations and 64 MiB.",
      {{"", "printf 'put account/alice 100\\nput account/bob 50\\n' | kvctl batch -f -"}});
  AddOption(*command, "-f,--file PATH", *file, "The file of operations. `-` reads standard input.")
      ->required();
  auto options = std::make_shared<client::WriteOptions>();
  AddFenceOption(*command, options->fence);
  command->footer(kFormat);
  command->callback([=, &session] {
    const Status status = Batch(session, *file, *options);
    if (!status.ok()) session.Fail(status);
  });
}

}  // namespace flotilla::kvctl
