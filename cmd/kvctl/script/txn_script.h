// TxnScript: the lines of `kvctl txn`, one after another.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "client/client.h"
#include "cmd/kvctl/cli/session.h"
#include "cmd/kvctl/script/script_syntax.h"

namespace flotilla::kvctl {

// What a line may say; for people.
extern const char kTxnCommands[];

class TxnScript {
 public:
  // `options`: of transactions that `begin` says nothing else of. `interactive`: says `ok`, too.
  TxnScript(Session& session, const client::TransactionOptions& options, bool interactive)
      : session_(session), options_(options), interactive_(interactive) {}

  // Runs a command. After an error that ends the transaction there is none.
  Status Run(const ScriptCommand& command);
  // The script is over: what is open is rolled back. BAD_REQUEST when it would have written.
  Status Finish();

  bool open() const { return txn_ != nullptr; }
  // For Tab.
  static std::vector<std::string> Complete(const std::vector<std::string>& words);

 private:
  using Words = std::vector<std::string>;

  Status Dispatch(const ScriptCommand& command);
  Status Begin(const Words& words);
  Status Get(const Words& keys, const client::TxnCallOptions& options);
  Status Scan(const Words& bounds, const client::TxnCallOptions& options);
  Status RollBack(const Words& words);
  Status Commit();
  // A transaction, begun with `options_` if there is none.
  StatusOr<client::Transaction*> Open();
  // What the node says of the writes so far.
  Status Taken();
  void Say(std::string_view words);

  Session& session_;
  const client::TransactionOptions options_;
  const bool interactive_;
  std::unique_ptr<client::Transaction> txn_;
  bool wrote_ = false;
};

// "read-committed" or "READ COMMITTED"; BAD_REQUEST when it is no level.
StatusOr<client::Isolation> IsolationNamed(const std::string& name);

}  // namespace flotilla::kvctl
