// CombinedTxn: the transaction of one request within a combined commit.
//
// The next request is evaluated only when this one has been submitted or rolled back. Until then it
// has exclusive use of the shared state. Its calls may come from any thread, but one at a time, and
// it must outlive its reads. It may use only the keys of its footprint.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "shard/api/transactions.h"
#include "shard/txn/combined_buffer.h"
#include "shard/txn/ordered_locks.h"

namespace flotilla {

class CombinedTxn final : public Transaction {
 public:
  using CommitDone = UniqueFunction<void(StatusOr<Timestamp>)>;
  // What all requests of the commit share.
  struct Shared {
    // It holds the locks.
    std::shared_ptr<Transaction> txn;
    OrderedLocks locks;
    CombinedBuffer buffer = {};
    // It is below the commit, and not below any timestamp that a request names.
    Timestamp start = {};
    // Set before the requests learn that they have committed.
    Timestamp commit = {};
  };
  struct Submission {
    WriteBuffer writes = {};
    std::optional<AnchoredResult> session = {};
    // Null if the transaction was rolled back.
    CommitDone done = nullptr;
  };

  // `submit` is called exactly once.
  CombinedTxn(std::shared_ptr<Shared> shared, UniqueFunction<void(Submission)> submit)
      : shared_(std::move(shared)), submit_(std::move(submit)) {}
  ~CombinedTxn() override { RollBack(); }

  // Commit(), for a caller that has a buffer of its own, or a session.
  void Submit(Submission submission);

  // Transaction
  kv::TxnId id() const override { return shared_->txn->id(); }
  Timestamp start() const override { return shared_->start; }
  void Get(kv::KeyspaceId keyspace, std::vector<std::string> keys, std::optional<TxnLock> lock,
           MonoTime deadline, GetDone done) override;
  void Scan(kv::ScanRequest request, std::optional<TxnLock> lock, MonoTime deadline,
            ScanDone done) override;
  void Write(std::vector<TxnMutation> mutations, MonoTime /*deadline*/,
             UniqueFunction<void(Status)> done) override {
    done(writes_.Add(std::move(mutations)));
  }
  Status SetSavepoint(const std::string& name) override { return writes_.SetSavepoint(name); }
  Status RollBackTo(const std::string& name) override { return writes_.RollBackTo(name); }
  // The deadline of Transactions::Begin() applies to the commit too.
  void Commit(MonoTime /*deadline*/, CommitDone done) override {
    Submit({.writes = std::move(writes_), .done = std::move(done)});
  }
  void RollBack() override;
  void ConfirmAndRollBack(MonoTime deadline, UniqueFunction<void(Status)> done) override;
  void Finalize(kv::GetResult& read) const override;
  TxnHome home() const override { return shared_->txn->home(); }

 private:
  const std::shared_ptr<Shared> shared_;
  // Null once the transaction has ended.
  UniqueFunction<void(Submission)> submit_;
  WriteBuffer writes_;
};

}  // namespace flotilla
