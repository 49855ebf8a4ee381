// OneShotRunner: runs a OneShotTxn, and retries it after conflicts until its deadline.
//
// It takes the first of these ways that can run the transaction:
//
//   one conditional write, if `failure` is empty
//   one branching command, if one shard holds all keys
//   one conditional write, and a transaction if a comparison fails
//   a transaction: read and compare, run one list, commit. Under contention it is delegated as
//   a branching command, or else part of a combined commit on this node.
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
#include "shard/api/txn_meter.h"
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
    std::function<std::shared_ptr<const DirectoryImage>()> image;
    HasRoom has_room = {};  // Null means that there is always room.
    // Optional. The runner waits for it between attempts, when it holds no locks.
    std::shared_ptr<ResponseMeter> meter = nullptr;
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
  void Write(WriteCall write, void (OneShotRunner::*then)(const GatewayAnswer&));
  void Written(const GatewayAnswer& answer);
  void Branched(const GatewayAnswer& answer);
  void Delegated(const GatewayAnswer& answer);
  void Transact();
  // Reads the keys of at most `batch` comparisons from `next` on. Halves `batch` if their values
  // are too large for one read.
  void Compare(std::size_t next, std::size_t batch);
  void Run(std::size_t next);
  // Fails if values of this size would not fit into the response.
  Status CheckRoom(const StatusOr<std::size_t>& bytes) const;
  void Commit();
  // Retries if that may help and there is time. Otherwise `status` is the result.
  void Failed(const Status& status);
  void RetryWithRoom();
  void End(StatusOr<OneShotResult> result);

  const World world_;
  const OneShotTxn plan_;
  const MonoTime deadline_;
  Random random_;
  Callback done_;

  std::shared_ptr<Transaction> txn_;
  OneShotResult result_;
  std::uint32_t attempts_ = 0;
  // The first transaction that it began.
  kv::TxnId first_try_;
  std::shared_ptr<TxnFootprint> footprint_;
};

}  // namespace flotilla
