#include "cmd/kvctl/script/one_shot.h"

#include <fmt/format.h>

#include <utility>

#include "base/text_input.h"
#include "base/units.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/rows.h"
#include "cmd/kvctl/output/text.h"
#include "cmd/kvctl/script/script_reader.h"

namespace flotilla::kvctl {
namespace {

using client::Condition;
using client::TxnOperation;

Status AddCondition(const Session& session, const std::string& text, client::OneShot& one_shot) {
  ASSIGN_OR_RETURN(const std::vector<ScriptCommand> parsed,
                   ScriptReader(session, Dialect::kWords, "--if").Parse(text));
  const std::vector<std::string> words =
      parsed.empty() ? std::vector<std::string>() : parsed.front().words;
  const std::string keyword = words.size() < 2 ? "" : ToLowerAscii(words[1]);
  Condition condition;
  if (words.size() == 2 && keyword == "absent") {
    condition = Condition::Absent();
  } else if (words.size() == 2 && keyword == "exists") {
    condition = Condition::Exists();
  } else if (words.size() == 3 && keyword == "is") {
    ASSIGN_OR_RETURN(std::string value, session.Argument(words[2]));
    condition = Condition::ValueIs(std::move(value));
  } else if (words.size() == 3 && keyword == "version") {
    const StatusOr<std::uint64_t> version = ParseUnsigned(words[2]);
    if (!version.ok()) return Annotate(version.status(), "--if");
    condition = Condition::VersionIs(Timestamp(*version));
  } else {
    return Error(Reason::kBadRequest,
                 fmt::format("--if '{}': expected `KEY is VALUE`, `KEY version N`, `KEY absent` or "
                             "`KEY exists`",
                             text));
  }
  ASSIGN_OR_RETURN(std::string key, session.Argument(words[0]));
  one_shot.If(std::move(key), std::move(condition));
  return absl::OkStatus();
}

StatusOr<std::vector<TxnOperation>> OperationsOf(const Session& session, const char* option,
                                                 const std::string& text) {
  ASSIGN_OR_RETURN(const std::vector<ScriptCommand> commands,
                   ScriptReader(session, Dialect::kTxn, option).Parse(text));
  std::vector<TxnOperation> operations;
  for (const ScriptCommand& command : commands) {
    const std::string name = command.Name();
    std::vector<std::string> words(command.words.begin() + 1, command.words.end());
    for (std::string& word : words) {
      ASSIGN_OR_RETURN(word, session.Argument(word));
    }
    if (name == "put" && words.size() == 2) {
      operations.push_back(TxnOperation::Put(std::move(words[0]), std::move(words[1])));
    } else if ((name == "get" || name == "delete") && !words.empty()) {
      for (std::string& key : words) {
        operations.push_back(name == "get" ? TxnOperation::Get(std::move(key))
                                           : TxnOperation::Delete(std::move(key)));
      }
    } else {
      const std::string cause =
          name == "put" ? command.Expected("put KEY VALUE", 3)
          : name == "get" || name == "delete"
              ? command.Expected(name + " KEY...", 2)
              : fmt::format(
                    "expected `put KEY VALUE`, `delete KEY...` or `get KEY...`, but found `{}`",
                    Escape(command.words.front()));
      return Error(Reason::kBadRequest, fmt::format("{}: {}", command.Where(), cause));
    }
  }
  return operations;
}

}  // namespace

StatusOr<client::OneShot> ParseOneShot(const Session& session, const OneShotText& text) {
  client::OneShot one_shot;
  for (const std::string& condition : text.conditions) {
    RETURN_IF_ERROR(AddCondition(session, condition, one_shot));
  }
  ASSIGN_OR_RETURN(std::vector<TxnOperation> success,
                   OperationsOf(session, "--then", text.success));
  for (TxnOperation& one : success) one_shot.Then(std::move(one));
  ASSIGN_OR_RETURN(std::vector<TxnOperation> failure,
                   OperationsOf(session, "--else", text.failure));
  for (TxnOperation& one : failure) one_shot.Else(std::move(one));
  return one_shot;
}

Status RunOneShot(Session& session, const OneShotText& text,
                  const std::optional<client::Fence>& fence) {
  ASSIGN_OR_RETURN(client::OneShot one_shot, ParseOneShot(session, text));
  if (fence) one_shot.FencedBy(*fence);
  ASSIGN_OR_RETURN(auto* const client, session.Client());
  ASSIGN_OR_RETURN(const client::OneShotResult done, client->Execute(one_shot));
  std::vector<std::string> keys;
  for (const TxnOperation& one : done.succeeded ? one_shot.success() : one_shot.failure()) {
    if (one.kind == TxnOperation::Kind::kGet) keys.push_back(one.key);
  }
  if (!done.succeeded) session.exit_code = kConflict;
  if (session.FormatFor(false) == Format::kJson) {
    JsonArray results;
    for (std::size_t i = 0; i < done.results.size() && i < keys.size(); ++i) {
      results.Add(GetJson(keys[i], done.results[i]));
    }
    session.PrintLine(JsonObject()
                          .Bool("succeeded", done.succeeded)
                          .Number64("timestamp", done.timestamp.value())
                          .Raw("results", results.str())
                          .str());
    return absl::OkStatus();
  }
  for (std::size_t i = 0; i < done.results.size() && i < keys.size(); ++i) {
    if (!done.results[i].found) {
      session.Note(fmt::format("key {} does not exist", session.Show(keys[i])));
    } else {
      session.PrintLine((keys.size() == 1 ? "" : session.Show(keys[i]) + "\t") +
                        session.Show(done.results[i].value));
    }
  }
  session.PrintLine(done.succeeded ? "committed" : "a condition does not hold");
  session.Detail(fmt::format("at timestamp {}", done.timestamp.value()));
  return absl::OkStatus();
}

}  // namespace flotilla::kvctl
