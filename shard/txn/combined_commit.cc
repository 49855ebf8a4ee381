#include "shard/txn/combined_commit.h"

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "base/task_status.h"
#include "kv/format/key_codec.h"
#include "shard/request/answers.h"
#include "shard/txn/commit_guards.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {
namespace {

// A commit of this size takes no further request, and a larger request runs alone.
constexpr std::size_t kCombinedBytesMax = 2 << 20;
constexpr std::size_t kCombinedCacheBytes = 8 << 20;

Status RetryAlone(const QueuedTxn& request) {
  request.footprint().mode = TxnFootprint::Mode::kAlone;
  return Error(Reason::kTxnConflict, "other requests are writing the same keys: retry");
}

}  // namespace

void QueuedTxn::Complete(Strand& strand, StatusOr<std::shared_ptr<Transaction>> result) {
  strand.Cancel(timer);
  std::exchange(done, nullptr)(std::move(result));
}

void CombinedCommit::Accepted::Respond(StatusOr<Timestamp> result) {
  if (done == nullptr) return;
  if (!has_effect && ReasonOf(result.status()) == Reason::kOutcomeUnknown) {
    result = Error(Reason::kTxnAborted, "the transaction's reads could not be confirmed: retry it");
  }
  std::exchange(done, nullptr)(std::move(result));
}

CombinedCommit::CombinedCommit(const World& world, std::shared_ptr<TransactionImpl> txn)
    : world_(world),
      txn_(std::move(txn)),
      shared_(std::make_shared<CombinedTxn::Shared>(
          txn_, OrderedLocks(&client(), txn_, kCombinedCacheBytes))) {}

Task<Status> CombinedCommit::Evaluate(QueuedTxns requests, MonoTime deadline) {
  std::set<LeaseId> leases;
  for (const auto& request : requests) {
    const TxnFootprint& footprint = request->footprint();
    leases.insert(footprint.leases.begin(), footprint.leases.end());
    if (footprint.newest_named > locks().newest() || request->options.fence) {
      CO_RETURN_IF_ERROR(co_await TakeTimestamp(deadline));
    }
  }
  CO_RETURN_IF_ERROR(co_await ReadLeases(std::move(leases), deadline));
  shared_->start = std::max(now_, locks().newest());
  for (const auto& request : requests) {
    const bool is_full =
        shared_->buffer.bytes() >= kCombinedBytesMax ||
        used_leases_.size() + request->footprint().leases.size() > kLeasesPerWriteMax;
    if (is_full && !accepted_.empty()) break;
    if (request->done == nullptr) continue;
    // A provisional timestamp compares like the final one only with timestamps below both.
    if (request->footprint().newest_named > shared_->start) {
      request->Complete(*world_.strand, RetryAlone(*request));
      continue;
    }
    CombinedTxn::Submission submission =
        co_await AwaitCallback<CombinedTxn::Submission>([&](auto submit) {
          request->Complete(*world_.strand,
                            std::make_shared<CombinedTxn>(shared_, std::move(submit)));
        });
    if (submission.done == nullptr) continue;
    const bool admitted = co_await Admits(request.get(), &submission.writes);
    if (!admitted) {
      submission.done(RetryAlone(*request));
      continue;
    }
    accepted_.push_back(std::make_shared<Accepted>(request, !submission.writes.empty(),
                                                   std::move(submission.done)));
    shared_->buffer.Add(submission.writes.TakeWrites(), submission.session);
  }
  co_return absl::OkStatus();
}

Task<Status> CombinedCommit::TakeTimestamp(MonoTime deadline) {
  if (now_) co_return absl::OkStatus();
  CO_ASSIGN_OR_RETURN(now_, co_await client().FreshTimestamp(deadline));
  co_return absl::OkStatus();
}

Task<Status> CombinedCommit::ReadLeases(std::set<LeaseId> leases, MonoTime deadline) {
  std::erase_if(leases, [this](LeaseId lease) { return leases_.contains(lease); });
  if (leases.empty()) co_return absl::OkStatus();
  const std::shared_ptr<const DirectoryImage> image = client().image();
  const KeyspaceDescriptor* const keyspace = image->FindKeyspace(kLeaseKeyspaceName);
  if (keyspace == nullptr) co_return absl::OkStatus();
  lease_keyspace_ = keyspace->id;
  CO_RETURN_IF_ERROR(co_await TakeTimestamp(deadline));
  BatchGetCall get{.keyspace = keyspace->id, .keys = {}, .as_of = now_, .reader = txn_->Reader()};
  for (const LeaseId lease : leases) get.keys.push_back(LeaseRowKey(lease, LeaseRow::kState));
  GatewayCall call = std::move(get);
  const GatewayAnswer answer = co_await client().Call(std::move(call), deadline);
  CO_RETURN_IF_ERROR(answer.status);
  auto lease = leases.begin();
  for (const kv::GetResult& row : std::get<std::vector<kv::GetResult>>(answer.result)) {
    leases_[*lease++] = row.found ? row.version : Timestamp();
  }
  co_return absl::OkStatus();
}

Task<bool> CombinedCommit::Admits(const QueuedTxn* request, const WriteBuffer* writes) {
  if (writes->bytes() > kCombinedBytesMax) co_return false;
  // The fence is checked once, against the state before all requests.
  const std::optional<Fence>& fence = request->options.fence;
  if (fence && writes->writes().contains({fence->keyspace, fence->key})) co_return false;
  std::set<LeaseId> leases;
  for (const auto& [key, write] : writes->writes()) {
    if (!write.lease) continue;
    if (!CheckLeasable(key, write, *client().image()).ok()) co_return false;
    leases.insert(write.lease);
  }
  if (leases.size() > kLeasesPerWriteMax) co_return false;
  const Status read = co_await ReadLeases(leases, request->deadline);
  if (!read.ok() || std::ranges::any_of(leases, [&](LeaseId lease) { return !leases_[lease]; })) {
    co_return false;
  }
  used_leases_.merge(leases);
  co_return true;
}

Task<> CombinedCommit::Commit() {
  if (accepted_.empty()) co_return;
  MonoTime deadline;
  for (const auto& one : accepted_) deadline = std::max(deadline, one->request->deadline);
  for (const auto& one : accepted_) {
    if (one->request->deadline == deadline) continue;
    one->request->timer = world_.strand->After(one->request->deadline - client().Now(), [one] {
      one->Respond(GivenUp(/*in_flight_write=*/true, "the commit did not end in time"));
    });
  }
  const StatusOr<Timestamp> commit = co_await Send(deadline);
  txn_->EndCommit(commit.status());
  shared_->commit = commit.value_or(Timestamp());
  const Reason reason = ReasonOf(commit.status());
  // Any other error may be due to a single request.
  const bool is_common =
      reason == Reason::kOutcomeUnknown || InfoOf(reason).retry == Retry::kRestartTxn;
  for (std::size_t position = 0; position < accepted_.size(); ++position) {
    Accepted& one = *accepted_[position];
    world_.strand->Cancel(one.request->timer);
    if (commit.ok()) {
      one.Respond(*commit + position);
    } else if (is_common || one.request->deadline <= client().Now()) {
      one.Respond(is_common ? commit.status() : GivenUp(false, MessageOf(commit.status())));
    } else {
      one.Respond(RetryAlone(*one.request));
    }
  }
}

Task<StatusOr<Timestamp>> CombinedCommit::Send(MonoTime deadline) {
  const CombinedBuffer& buffer = shared_->buffer;
  CO_ASSIGN_OR_RETURN(CommitRequest request,
                      txn_->BeginCommit(buffer.LastWrites(), buffer.bytes()));
  // A put needs its lease even if a later request overwrites it.
  for (const LeaseId lease : used_leases_) {
    if (Planted(Plant::kLeaseAttachUnchecked)) break;
    CO_RETURN_IF_ERROR(request.reads.AddLocked(
        kv::EncodeKey(lease_keyspace_, LeaseRowKey(lease, LeaseRow::kState)), leases_[lease]));
  }
  const std::optional<Fence>& fence = accepted_.front()->request->options.fence;
  if (CommitGuards::AreNeeded(fence, request)) {
    CommitGuards guards(world_.calls, &request, now_, deadline, txn_->Reader());
    CO_RETURN_IF_ERROR(co_await guards.Add(fence));
  }
  request.writes = buffer.Encode(request.writes);
  request.combined = buffer.requests();
  // Apart from a fence, it meets a lock only if it has lost its own.
  request.no_wait = !fence;
  StatusOr<Timestamp> commit =
      co_await world_.coordinator->Commit(std::move(request), deadline, nullptr);
  co_return commit;
}

}  // namespace flotilla
