// Execution: a Transactions.Execute, without its wire: compares, then writes and reads, in one
// transaction, and begins anew after conflicts until the deadline.
//
//   plan ── one atomic write? ──▶ gateway ── a comparison fails, and there is another side ──┐
//     └──── no ──▶ transaction: read and compare ──▶ run one side ──▶ commit ◀───────────────┘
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
#include "cmd/kvd/v1/codec/txn_codec.h"
#include "flotilla/v1/transactions.pb.h"
#include "shard/api/gateway.h"
#include "shard/api/transactions.h"

namespace flotilla {

class Execution : public std::enable_shared_from_this<Execution> {
 public:
  // Whether the answer may carry so many bytes of values; asked before the commit. If not, nothing
  // is written and the answer is OVERLOADED.
  using HasRoom = std::function<bool(std::size_t bytes)>;
  struct World {
    Transactions* transactions = nullptr;
    Gateway* gateway = nullptr;
    Strand* timers = nullptr;
    const Clock* clock = nullptr;
    HasRoom has_room = {};  // null: always
  };
  struct Result {
    bool succeeded = false;
    Timestamp timestamp = {};
    std::vector<kv::GetResult> results = {};
    TxnHome home = {};
  };
  using Callback = UniqueFunction<void(StatusOr<Result>)>;

  // What `plan` has views into lives until `done` runs, on any thread.
  static void Start(const World& world, DecodedExecute plan, MonoTime deadline, Random random,
                    Callback done);

  Execution(const World& world, DecodedExecute plan, MonoTime deadline, Random random,
            Callback done);

 private:
  using Got = std::vector<kv::GetResult>;

  void Begin();
  // Does all of it as one atomic write (cmd/kvd/v1/session/one_write.h).
  void Write(Bytes command);
  void Written(const GatewayAnswer& answer);
  void Transact();
  // Reads what the comparisons from this one on need, as far as one read may have it; fewer of them
  // where the values are large.
  void Compare(std::size_t next, std::size_t at_once);
  void Run(std::size_t next);
  // Too much for an answer is found out before the commit.
  Status CheckAnswer() const;
  void Commit();
  // Once more, if that may help and there is time; else this is the answer.
  void Failed(const Status& status);
  void End(StatusOr<Result> result);

  const World world_;
  const DecodedExecute plan_;
  const MonoTime deadline_;
  Random random_;
  Callback done_;

  std::shared_ptr<Transaction> txn_;
  Result result_;
  std::uint32_t attempts_ = 0;
};

// The values are moved out.
void EncodeExecuted(Execution::Result& result, v1::ExecuteResponse& response);

}  // namespace flotilla
