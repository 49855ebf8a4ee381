// TransactSession: one Transactions.Transact stream, without its wire.
//
// Each transaction of the stream has a queue of its own. What changes nothing may run beside its
// like, where all read as of one moment; everything else runs alone, in the order of the stream.
//
//   OnRequests ──▶ lane of each transaction ──▶ decode ──▶ shard/api/transactions.h ──▶ Send
//        └───────▶ one that is a single request ──▶ Execute ─────────────────────────▲
//
// While answers pile up at the wire, those of large reads are dropped: the reads keep their place,
// and are made again when the client has taken what there is. A transaction that is one request
// cannot be made again once it is committed: it takes the room for its answer before, or is put
// off.
//
// The owner brings the messages: server/ over gRPC, the simulator over its network.
#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <mutex>
#include <unordered_map>
#include <vector>

#include "base/clock.h"
#include "flotilla/v1/transactions.pb.h"
#include "server/auth/caller.h"
#include "server/memory/metered_gateway.h"
#include "server/metrics/request_metrics.h"
#include "server/v1/codec/txn_codec.h"
#include "server/v1/session/put_off_reads.h"
#include "shard/api/gateway.h"
#include "shard/api/transactions.h"
#include "shard/txn/one_shot_runner.h"

namespace flotilla {

class TransactSession : public std::enable_shared_from_this<TransactSession> {
 public:
  using Incoming = v1::TransactRequest;
  using Outgoing = v1::TransactResponse;

  struct Options {
    Duration default_timeout = std::chrono::seconds(10);
    // Of one stream; beyond them OVERLOADED.
    std::size_t transactions_max = 10'000;
    std::size_t requests_max = 100'000;
    std::size_t bytes_max = 256 << 20;
    // Of the answers to reads that are made again at the same time; a larger one comes alone.
    std::size_t room_bytes = kRoomAgainBytes;
    // Null if every request is allowed.
    std::shared_ptr<auth::Caller> caller = nullptr;
    // Null if responses have no limit beyond that of their stream.
    std::shared_ptr<ResponseMemory> memory = nullptr;
  };
  // `send` hands answers to the wire; any thread; must not block. Not called after Close().
  using Send = std::function<void(v1::TransactResponse)>;
  // Runs a transaction that is one request (shard/txn/one_shot_runner.h).
  using Execute = std::function<void(OneShotTxn plan, MonoTime deadline, OneShotRunner::HasRoom,
                                     OneShotRunner::Callback)>;

  // All outlive it.
  TransactSession(const Options& options, Transactions* transactions, Gateway* gateway,
                  const Clock* clock, Execute execute, Send send);

  // Counts commits, transactions that are one request, and the errors of all requests there, from
  // the first request on; it outlives all that is open.
  void CountIn(RequestMetrics* metrics) { metrics_ = metrics; }

  // Consumes the batch; an empty one is answered with the newest timestamp. One call at a time.
  void OnRequests(v1::TransactRequest& batch);
  // The wire is gone: rolls back what is open, and answers nothing from here on. Commits that have
  // begun go on.
  void Close();
  // The caller has lost a right. Rolls back what is open, which may have used it.
  void OnRightsLost();

  // Whether answers pile up at the wire.
  void SetBehind(bool behind) { put_off_.SetBehind(behind); }
  // Makes reads that were put off, as far as there is room. The caller holds no lock that an answer
  // wants.
  void AskAgain();

  // About how many bytes one answer takes in a message.
  static std::size_t BytesOf(const v1::TxnResponse& response);

  // Transactions that are open, or about to be.
  std::size_t open() const;

 private:
  struct Step {
    v1::TxnRequest request;
    MonoTime arrived;
    MonoTime deadline;
    std::size_t bytes = 0;
    std::shared_ptr<Transaction> txn = {};  // whose it is, once it runs
    std::size_t room = 0;                   // that it has taken for its answer
    // Of a transaction that is one request, if it reads.
    std::unique_ptr<const OneShotTxn> plan = {};
    std::size_t room_wanted = 0;  // in vain
    // Counts a transaction that is one request, or is about to begin, against the user's limit.
    auth::Slot slot = {};
    std::uint64_t losses = 0;  // The caller's Standing::losses when the step was authorized.
  };
  // The transactions that have one number, one after the other.
  struct Lane {
    std::list<std::shared_ptr<Step>> waiting;
    std::size_t reads = 0;   // under way
    bool alone = false;      // something is that nothing may overtake
    bool advancing = false;  // some thread is taking from `waiting`
    bool reads_together = false;
    // A request was refused out of its turn: so are all until the queue is empty.
    bool refusing = false;
    std::shared_ptr<Transaction> txn;  // null: none is open
    kv::KeyspaceId keyspace = kv::kDefaultKeyspace;
    std::string keyspace_name;
    bool locks_reads = false;     // Reads lock even without a lock option.
    std::uint64_t losses = 0;     // The caller's Standing::losses when `txn` began.
    auth::Slot slot;              // Counts `txn` against the user's limit.
    Status failed;                // until it is rolled back
    v1::TransactResponse unsent;  // answers
    bool urgent = false;          // one of them says more than that something was taken in
    bool idle() const { return waiting.empty() && !alone && reads == 0; }
  };
  using LanePtr = std::shared_ptr<Lane>;
  struct PutOffRead {
    LanePtr lane;  // null: a transaction that is one request
    std::shared_ptr<Step> step;
  };
  using Lock = std::unique_lock<std::mutex>;

  void TakeIn(v1::TxnRequest& request, MonoTime now);
  void TakeInAlone(const std::shared_ptr<Step>& step);
  // Starts what may start. With the lock held, which it releases in between.
  void Advance(std::uint64_t number, const LanePtr& lane, Lock& lock);
  static bool MayStart(const Lane& lane, const Step& step);
  void Run(const LanePtr& lane, const std::shared_ptr<Step>& step);

  // transact_steps.cc
  // Authorizes a step that begins a transaction, and gives it its slot.
  Status AdmitTransaction(Step& step);
  void RunAlone(const std::shared_ptr<Step>& step);
  void RunPlan(const std::shared_ptr<Step>& step, OneShotTxn plan);
  bool TakeRoom(Step& step, std::size_t bytes);
  void Executed(Step& step, StatusOr<OneShotResult> result);
  void Begin(const LanePtr& lane, const std::shared_ptr<Step>& step);
  void Begun(const LanePtr& lane, const std::shared_ptr<Step>& step, const DecodedBegin& decoded,
             const StatusOr<std::shared_ptr<Transaction>>& begun);
  void Savepoint(const LanePtr& lane, const std::shared_ptr<Step>& step);
  void Get(const LanePtr& lane, const std::shared_ptr<Step>& step);
  void Scan(const LanePtr& lane, const std::shared_ptr<Step>& step);
  void Write(const LanePtr& lane, const std::shared_ptr<Step>& step);
  void Commit(const LanePtr& lane, const std::shared_ptr<Step>& step);
  void ConfirmAndRollBack(const LanePtr& lane, const std::shared_ptr<Step>& step);
  // Decodes, with a newer copy of the directory if need be, and goes on with what came of it.
  template <class Decode, class Then>
  void Decoded(const std::shared_ptr<Step>& step, Decode decode, Then then);

  void MarkFailed(const LanePtr& lane, const Status& status);
  // The step has been answered: the next may run.
  void Finish(const LanePtr& lane, const Step& step, v1::TxnResponse response);
  void Finish(const LanePtr& lane, const Step& step, const Status& status);
  // The same, unless there is no room for the answer: then the read is put off.
  void FinishRead(const LanePtr& lane, const std::shared_ptr<Step>& step, v1::TxnResponse response);
  void PutOff(const LanePtr& lane, const std::shared_ptr<Step>& step, std::size_t room);
  void GiveRoomBack(const Step& step);
  void Refuse(const v1::TxnRequest& request, MonoTime arrived, const Status& status);
  void Count(const v1::TxnRequest& request, MonoTime arrived, const Status& status);
  void Emit(v1::TransactResponse response);
  // Sends the lane's answers, if it is time: what only says that something was taken in goes along
  // with the answer to what comes behind it. With the lock held, which it releases in between.
  void EmitOf(const LanePtr& lane, Lock& lock);

  const Options options_;
  Transactions* const transactions_;
  Gateway* const gateway_;
  const Clock* const clock_;
  const Execute execute_;
  RequestMetrics* metrics_ = nullptr;
  PutOffReads<PutOffRead> put_off_;  // under way still, as their lanes see it

  std::mutex send_mutex_;
  Send send_;

  mutable std::mutex mutex_;
  std::unordered_map<std::uint64_t, LanePtr> lanes_;
  std::size_t requests_ = 0;      // unanswered
  std::size_t bytes_ = 0;         // of them
  bool taking_in_ = false;        // requests are being taken in, more of any lane's perhaps
  std::vector<LanePtr> settled_;  // meanwhile, with answers that are not urgent
  bool closed_ = false;
};

}  // namespace flotilla
