// OneShotRunner: runs a OneShotTxn, and retries it after conflicts until its deadline.
//
//   txn ── one atomic write? ──▶ gateway ── a comparison fails, and `failure` is not empty ──┐
//    └──── no ──▶ transaction: read and compare ──▶ run one list ──▶ commit ◀────────────────┘
//
// Start() may be called on any thread. One step runs at a time, so the runner needs no lock. An
// attempt with an unknown outcome is never retried.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "base/bytes.h"
#include "base/clock.h"
#include "base/executor.h"
#include "base/function.h"
#include "base/random.h"
#include "base/status.h"
#include "shard/api/gateway.h"
#include "shard/api/transactions.h"
#include "shard/txn/one_shot.h"

namespace flotilla {

class OneShotRunner : public std::enable_shared_from_this<OneShotRunner> {
 public:
  // Whether the response may carry this many bytes of values. It is called before the commit; if it
  // returns false, nothing is written and the result is OVERLOADED.
  using HasRoom = std::function<bool(std::size_t bytes)>;
  struct World {
    Transactions* transactions = nullptr;
    Gateway* gateway = nullptr;
    Strand* timers = nullptr;
    const Clock* clock = nullptr;
    HasRoom has_room = {};  // Null means that there is always room.
  };
  using Callback = UniqueFunction<void(StatusOr<OneShotResult>)>;

  // `done` runs once, on any thread.
  static void Start(const World& world, OneShotTxn plan, MonoTime deadline, Random random,
                    Callback done);

  OneShotRunner(const World& world, OneShotTxn plan, MonoTime deadline, Random random,
                Callback done);

 private:
  using Got = std::vector<kv::GetResult>;

  void Begin();
  void Write(Bytes command);
  void Written(const GatewayAnswer& answer);
  void Transact();
  // Reads the keys of at most `batch` comparisons from `next` on. Halves `batch` if their values
  // are too large for one read.
  void Compare(std::size_t next, std::size_t batch);
  void Run(std::size_t next);
  // Fails if the results so far would not fit into the response.
  Status CheckResultSize() const;
  void Commit();
  // Retries if that may help and there is time. Otherwise `status` is the result.
  void Failed(const Status& status);
  void End(StatusOr<OneShotResult> result);

  const World world_;
  const OneShotTxn plan_;
  const MonoTime deadline_;
  Random random_;
  Callback done_;

  std::shared_ptr<Transaction> txn_;
  OneShotResult result_;
  std::uint32_t attempts_ = 0;
};

}  // namespace flotilla
