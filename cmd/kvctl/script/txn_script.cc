#include "cmd/kvctl/script/txn_script.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/text_input.h"
#include "client/internal/policy/retry.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/rows.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

constexpr std::pair<const char*, client::Isolation> kLevels[] = {
    {"read-uncommitted", client::Isolation::kReadUncommitted},
    {"read-committed", client::Isolation::kReadCommitted},
    {"repeatable-read", client::Isolation::kRepeatableRead},
    {"serializable", client::Isolation::kSerializable}};

constexpr const char* kWords[] = {"begin",     "get",      "put",    "delete", "scan",
                                  "savepoint", "rollback", "commit", "help",   "exit"};

Status Mistake(std::string_view usage) {
  return Error(Reason::kBadRequest, fmt::format("expected `{}`", usage));
}

// Rewrites a lock clause in SQL's spelling, such as `FOR UPDATE SKIP LOCKED`, at the end of
// `words`. Anything but a complete clause stays as it is, because it may be keys.
void NormalizeLockClause(std::vector<std::string>& words) {
  for (std::size_t length = 2; length <= 4 && length <= words.size(); ++length) {
    std::vector<std::string> clause(words.end() - static_cast<std::ptrdiff_t>(length), words.end());
    for (std::string& word : clause) word = ToLowerAscii(word);
    if (length == 4 && clause[2] == "skip" && clause[3] == "locked") {
      clause = {clause[0], clause[1], "skip-locked"};
    }
    const bool complete = clause[0] == "for" && (clause[1] == "update" || clause[1] == "share") &&
                          (length == 2 || (clause.size() == 3 &&
                                           (clause[2] == "nowait" || clause[2] == "skip-locked")));
    if (!complete) continue;
    words.resize(words.size() - length);
    words.insert(words.end(), clause.begin(), clause.end());
    return;
  }
}

// Returns the modes of `begin` in their hyphenated form, without SQL's filler words:
// `TRANSACTION ISOLATION LEVEL READ COMMITTED, READ ONLY` gives read-committed and read-only.
std::vector<std::string> BeginModes(const std::vector<std::string>& words) {
  std::vector<std::string> modes;
  for (const std::string& given : words) {
    for (const std::string& word : SplitCommaList(ToLowerAscii(given))) {
      if (word == "transaction" || word == "work" || word == "isolation" || word == "level")
        continue;
      if (!modes.empty() && (modes.back() == "read" || modes.back() == "repeatable")) {
        modes.back() += "-" + word;
      } else {
        modes.push_back(word);
      }
    }
  }
  return modes;
}

// Removes the first word if it is `keyword` in any case.
bool TakeKeyword(std::vector<std::string>& words, std::string_view keyword) {
  if (words.empty() || ToLowerAscii(words.front()) != keyword) return false;
  words.erase(words.begin());
  return true;
}

// `for update|share [nowait|skip-locked]`, at the end; it is taken out.
Status TakeLock(std::vector<std::string>& words, client::TxnCallOptions& options) {
  NormalizeLockClause(words);
  std::size_t count = words.size();
  client::TxnLock lock;
  if (count >= 3 && words[count - 3] == "for") {
    const std::string& patience = words[--count];
    if (patience == "nowait") {
      lock.patience = client::TxnLock::Patience::kNoWait;
    } else if (patience == "skip-locked") {
      lock.patience = client::TxnLock::Patience::kSkipLocked;
    } else {
      return Mistake("... for update|share [nowait|skip-locked]");
    }
  }
  if (count < 2 || words[count - 2] != "for") return absl::OkStatus();
  const std::string& strength = words[count - 1];
  if (strength != "update" && strength != "share") {
    return Mistake("... for update|share [nowait|skip-locked]");
  }
  lock.share = strength == "share";
  options.lock = lock;
  words.resize(count - 2);
  return absl::OkStatus();
}

// It is over, whatever was to come.
bool Ends(const Status& status) {
  if (ReasonOf(status) == Reason::kLockTimeout) return false;
  return InfoOf(ReasonOf(status)).retry == Retry::kRestartTxn ||
         ReasonOf(status) == Reason::kUnreachable || ReasonOf(status) == Reason::kTxnNotFound;
}

}  // namespace

const char kTxnCommands[] =
    "Statements:\n"
    "  begin [LEVEL] [MODE]     Start a transaction. Without it, the first statement starts one.\n"
    "  get KEY... [LOCK]        Read keys.\n"
    "  scan [FROM [TO]] [LOCK]  Read the keys from FROM (inclusive) to TO (exclusive).\n"
    "  put KEY VALUE            Write a key.\n"
    "  delete KEY...            Delete keys.\n"
    "  savepoint NAME           Set a savepoint.\n"
    "  rollback [to NAME]       Roll back the transaction, or only the writes since a savepoint.\n"
    "  commit                   Commit the transaction.\n"
    "  exit                     Leave, and roll back an open transaction.\n"
    "\n"
    "LEVEL is read-uncommitted, read-committed, repeatable-read or serializable.\n"
    "MODE is read-only or pessimistic.\n"
    "LOCK is `for update` or `for share`, optionally followed by `nowait` or `skip-locked`.\n"
    "Semicolons separate statements, and `#` starts a comment. Quote words that contain spaces.\n"
    "At the prompt, Ctrl-C discards the line. During a statement, it rolls back the transaction.";

StatusOr<client::Isolation> IsolationNamed(const std::string& name) {
  std::string hyphenated = ToLowerAscii(TrimSpace(name));
  std::ranges::replace_if(hyphenated, [](char c) { return c == ' ' || c == '_'; }, '-');
  for (const auto& [text, level] : kLevels) {
    if (hyphenated == text) return level;
  }
  return Error(Reason::kBadRequest,
               fmt::format("unknown isolation level '{}': use read-uncommitted, read-committed, "
                           "repeatable-read or serializable",
                           name));
}

std::vector<std::string> TxnScript::Complete(const std::vector<std::string>& words) {
  std::vector<std::string> candidates;
  const auto offer = [&](std::string_view word) {
    if (word.starts_with(words.back())) candidates.emplace_back(word);
  };
  if (words.size() == 1) {
    for (const char* word : kWords) offer(word);
  } else if (words.front() == "begin") {
    for (const auto& [text, level] : kLevels) offer(text);
    offer("read-only");
    offer("pessimistic");
  } else if (words.size() > 2 && (words.front() == "get" || words.front() == "scan")) {
    const std::string& before = words[words.size() - 2];
    if (before == "for") {
      offer("update");
      offer("share");
    } else if (before == "update" || before == "share") {
      offer("nowait");
      offer("skip-locked");
    } else {
      offer("for");
    }
  } else if (words.front() == "rollback") {
    offer("to");
  }
  return candidates;
}

Status TxnScript::Run(const ScriptCommand& command) {
  const bool was_open = open();
  const Status status = Dispatch(command);
  if (!status.ok() && open() && Ends(status)) txn_ = nullptr;
  const bool over = was_open && !open();
  if (interactive_ && !status.ok() && over && ReasonOf(status) != Reason::kOutcomeUnknown) {
    session_.Note("the transaction has been rolled back");
  }
  return status;
}

Status TxnScript::Dispatch(const ScriptCommand& command) {
  const std::string name = command.Name();
  Words arguments(command.words.begin() + 1, command.words.end());
  const auto expected = [&command](std::string_view usage, std::size_t words) {
    return Error(Reason::kBadRequest, command.Expected(usage, words));
  };
  if ((name == "commit" || name == "rollback") && !TakeKeyword(arguments, "transaction")) {
    TakeKeyword(arguments, "work");
  }
  if (name == "help") {
    session_.PrintLine(kTxnCommands);
    return absl::OkStatus();
  }
  if (name == "begin" || (name == "start" && TakeKeyword(arguments, "transaction"))) {
    return Begin(BeginModes(arguments));
  }
  if (name == "rollback") return RollBack(arguments);
  if (name == "commit") return arguments.empty() ? Commit() : Mistake("commit");
  if (name == "savepoint") {
    if (arguments.size() != 1) return expected("savepoint NAME", 2);
    ASSIGN_OR_RETURN(client::Transaction* const txn, Open());
    RETURN_IF_ERROR(txn->SetSavepoint(arguments[0]));
    return Taken();
  }
  client::TxnCallOptions options;
  if (name == "get" || name == "scan") RETURN_IF_ERROR(TakeLock(arguments, options));
  for (std::string& argument : arguments) {
    ASSIGN_OR_RETURN(argument, session_.Argument(argument));
  }
  if (name == "get") return arguments.empty() ? expected("get KEY...", 2) : Get(arguments, options);
  if (name == "scan")
    return arguments.size() > 2 ? expected("scan [FROM [TO]]", 3) : Scan(arguments, options);
  if (name == "put") {
    if (arguments.size() != 2) return expected("put KEY VALUE", 3);
    ASSIGN_OR_RETURN(client::Transaction* const txn, Open());
    wrote_ = true;
    RETURN_IF_ERROR(txn->Put(arguments[0], arguments[1]));
    return Taken();
  }
  if (name == "delete") {
    if (arguments.empty()) return expected("delete KEY...", 2);
    ASSIGN_OR_RETURN(client::Transaction* const txn, Open());
    wrote_ = true;
    for (const std::string& key : arguments) RETURN_IF_ERROR(txn->Delete(key));
    return Taken();
  }
  return Error(Reason::kBadRequest,
               fmt::format("unknown statement '{}': `help` lists the statements",
                           Escape(command.words.front().substr(0, 40))));
}

StatusOr<client::Transaction*> TxnScript::Open() {
  if (txn_ == nullptr) {
    ASSIGN_OR_RETURN(auto* const client, session_.Client());
    txn_ = client->Begin(options_);
    wrote_ = false;
  }
  return txn_.get();
}

Status TxnScript::Taken() {
  RETURN_IF_ERROR(txn_->Flush());
  Say("ok");
  return absl::OkStatus();
}

void TxnScript::Say(std::string_view words) {
  if (interactive_ && session_.FormatFor(false) != Format::kJson) session_.PrintLine(words);
}

Status TxnScript::Begin(const Words& words) {
  if (txn_ != nullptr) {
    return Error(Reason::kBadRequest,
                 "a transaction is already open: commit it or roll it back first");
  }
  client::TransactionOptions options = options_;
  for (const std::string& word : words) {
    if (word == "read-only") {
      options.read_only = true;
    } else if (word == "read-write") {
      if (options.read_only) {
        return Error(Reason::kBadRequest,
                     "the transaction is read-only, so it cannot be read-write");
      }
    } else if (word == "pessimistic") {
      options.locking = client::Locking::kPessimistic;
    } else {
      ASSIGN_OR_RETURN(options.isolation, IsolationNamed(word));
    }
  }
  ASSIGN_OR_RETURN(auto* const client, session_.Client());
  auto txn = client->Begin(options);
  RETURN_IF_ERROR(txn->Flush());
  txn_ = std::move(txn);
  wrote_ = false;
  if (session_.FormatFor(false) == Format::kJson) {
    session_.PrintLine(JsonObject().Number64("transaction_id", txn_->id()).str());
  } else {
    Say(fmt::format("transaction {}", txn_->id()));
  }
  return absl::OkStatus();
}

Status TxnScript::Get(const Words& keys, const client::TxnCallOptions& options) {
  ASSIGN_OR_RETURN(client::Transaction* const txn, Open());
  ASSIGN_OR_RETURN(const std::vector<client::GetResult> results, txn->BatchGet(keys, options));
  for (std::size_t i = 0; i < keys.size(); ++i) {
    if (session_.FormatFor(false) == Format::kJson) {
      session_.PrintLine(GetJson(keys[i], results[i]));
    } else if (results[i].skipped) {
      session_.Note(fmt::format("key {} is locked", session_.Show(keys[i])));
    } else if (!results[i].found) {
      session_.Note(fmt::format("key {} does not exist", session_.Show(keys[i])));
    } else if (keys.size() == 1) {
      session_.PrintLine(session_.Show(results[i].value));
    } else {
      session_.PrintLine(session_.Show(keys[i]) + "\t" + session_.Show(results[i].value));
    }
  }
  return absl::OkStatus();
}

Status TxnScript::Scan(const Words& bounds, const client::TxnCallOptions& options) {
  client::ScanOptions range;
  if (!bounds.empty()) range.start = bounds[0];
  if (bounds.size() > 1) range.end = bounds[1];
  ASSIGN_OR_RETURN(client::Transaction* const txn, Open());
  std::string token;
  do {
    ASSIGN_OR_RETURN(client::ScanPage page, txn->GetPage(range, token, options));
    for (const client::Row& row : page.rows) {
      session_.PrintLine(session_.FormatFor(false) == Format::kJson
                             ? RowJson(row, /*keys_only=*/false)
                             : session_.Show(row.key) + "\t" + session_.Show(row.value));
    }
    token = std::move(page.continuation_token);
  } while (!token.empty());
  return absl::OkStatus();
}

Status TxnScript::RollBack(const Words& words) {
  const bool named =
      words.size() == 2 || (words.size() == 3 && ToLowerAscii(words[1]) == "savepoint");
  if (!words.empty() && (!named || ToLowerAscii(words[0]) != "to")) {
    return Mistake("rollback [to NAME]");
  }
  if (txn_ == nullptr) return Error(Reason::kBadRequest, "no transaction is open");
  if (!words.empty()) {
    RETURN_IF_ERROR(txn_->RollBackTo(words.back()));
    return Taken();
  }
  txn_ = nullptr;
  if (session_.FormatFor(false) == Format::kJson) {
    session_.PrintLine(JsonObject().Bool("committed", false).str());
  } else {
    session_.PrintLine("rolled back");
  }
  return absl::OkStatus();
}

Status TxnScript::Commit() {
  if (txn_ == nullptr) return Error(Reason::kBadRequest, "no transaction is open");
  const auto txn = std::move(txn_);
  ASSIGN_OR_RETURN(const Timestamp timestamp, txn->Commit());
  if (session_.FormatFor(false) == Format::kJson) {
    session_.PrintLine(
        JsonObject().Bool("committed", true).Number64("timestamp", timestamp.value()).str());
  } else {
    session_.PrintLine("committed");
    session_.Detail(fmt::format("at timestamp {}", timestamp.value()));
  }
  return absl::OkStatus();
}

Status TxnScript::Finish() {
  const auto txn = std::move(txn_);
  if (txn == nullptr || !wrote_) return absl::OkStatus();
  return Error(Reason::kBadRequest,
               "the transaction was rolled back: end the script with `commit` or `rollback`");
}

}  // namespace flotilla::kvctl
