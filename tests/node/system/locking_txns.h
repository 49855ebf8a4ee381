// LockingTxns: a cluster on which a test runs transactions that lock what they read.
#pragma once

#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "kv/format/key_codec.h"
#include "tests/node/system/transacting.h"

namespace flotilla {

inline constexpr TxnLock kForUpdate{};
inline constexpr TxnLock kForShare{.strength = LockStrength::kShare};
inline constexpr TxnLock kNoWait{.patience = LockPatience::kNoWait};
inline constexpr TxnLock kSkipLocked{.patience = LockPatience::kSkipLocked};
inline const TxnOptions kPessimistic{.locking = Locking::kPessimistic};

class LockingTxns : public Transacting {
 public:
  explicit LockingTxns(int nodes = 3) : Transacting(ByHand(), nodes) {}

  using Got = StatusOr<std::vector<kv::GetResult>>;
  template <class T>
  using Slot = std::shared_ptr<std::optional<T>>;

  Slot<Got> BeginGet(const Txn& txn, const std::string& key, const TxnLock& lock = kForUpdate) {
    auto slot = std::make_shared<std::optional<Got>>();
    txn->Get(keyspace_, {key}, lock, Soon(), [slot](Got got) { *slot = std::move(got); });
    return slot;
  }
  static std::string ValueOf(const Got& got) {
    if (!got.ok()) return std::string(InfoOf(ReasonOf(got.status())).name);
    if (got->front().skipped) return "(skipped)";
    return got->front().found ? got->front().value : "(none)";
  }
  std::string Lock(const Txn& txn, const std::string& key, const TxnLock& lock = kForUpdate) {
    return ValueOf(Wait(BeginGet(txn, key, lock)));
  }
  Slot<StatusOr<kv::ScanPage>> BeginScan(const Txn& txn, const kv::ScanRequest& request,
                                         const TxnLock& lock = kForUpdate) {
    auto slot = std::make_shared<std::optional<StatusOr<kv::ScanPage>>>();
    txn->Scan(request, lock, Soon(),
              [slot](StatusOr<kv::ScanPage> page) { *slot = std::move(page); });
    return slot;
  }
  std::string Rows(const Txn& txn, const kv::ScanRequest& request,
                   const TxnLock& lock = kForUpdate) {
    const StatusOr<kv::ScanPage> page = Wait(BeginScan(txn, request, lock));
    if (!page.ok()) return std::string(InfoOf(ReasonOf(page.status())).name);
    std::string rows;
    for (const kv::ScanRow& row : page->rows) rows += row.key + "=" + row.value + " ";
    return rows;
  }
  template <class T>
  bool Waits(const Slot<T>& slot, Duration within = std::chrono::milliseconds(300)) {
    return !world_.Await([&] { return slot->has_value(); }, within);
  }
  // By another transaction.
  void Erase(const std::string& key, const std::string& put = {}) {
    const Txn other = Begin(1);
    Delete(other, key);
    if (!put.empty()) Put(other, put, "2");
    EXPECT_EQ(CommitReason(other), "OK");
  }
  GroupId GroupOf(const std::string& key) {
    return world_.node(0).DirectoryView()->Locate(kv::EncodeKey(keyspace_, key))->group;
  }
  int LeaderOf(GroupId group) { return world_.AwaitLeader(-1, group); }
  void MoveLeader(GroupId group, int to) {
    const NodeId target = world_.IdentityOf(to);
    auto moved = std::make_shared<std::optional<StatusOr<NodeId>>>();
    world_.node(to).TransferLeadership(
        group, target, Soon(), [moved](StatusOr<NodeId> node) { *moved = std::move(node); });
    const StatusOr<NodeId> node = Wait(moved);
    ASSERT_TRUE(node.ok()) << node.status();
    ASSERT_TRUE(
        world_.Await([&] { return world_.node(to).Leads(group); }, std::chrono::seconds(10)));
  }
};

}  // namespace flotilla
