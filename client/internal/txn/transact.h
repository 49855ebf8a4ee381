// Transactions that are run until they are committed, without a thread that waits. Internal to the
// library: users see Client::TransactAsync() and Client::Execute().
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "client/internal/txn/transactor.h"
#include "client/one_shot.h"
#include "client/options.h"
#include "client/transaction.h"

namespace flotilla::client {

// One of the transactions that a body is run with, until one of them is committed. It may read what
// others are yet to commit: TxnBegin.early_reads.
class Attempt {
 public:
  static std::shared_ptr<Transaction> Begin(std::shared_ptr<Transactor> transactor,
                                            const std::string& client_keyspace,
                                            const TransactionOptions& options);
  // The body has ended with this error, which `done` gets; or, if what it was about may never have
  // been committed, one after which it is run again.
  static void RollBack(Transaction& txn, const Status& error, UniqueFunction<void(Status)> done);
};

// `done` runs once, perhaps within the call.
void StartTransact(std::shared_ptr<Transactor> transactor, const std::string& client_keyspace,
                   const TransactOptions& options, AsyncBody body, Callback<Timestamp> done);

void StartExecute(std::shared_ptr<Transactor> transactor, const std::string& client_keyspace,
                  const OneShot& one_shot, Duration timeout, Transactor::Admission admission,
                  Callback<OneShotResult> done);

}  // namespace flotilla::client
