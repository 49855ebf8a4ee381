#include "server/etcd/api/txn_runner.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <map>
#include <span>
#include <utility>

#include "base/planted.h"
#include "node/feed/change_reads.h"
#include "node/feed/watch_range.h"
#include "server/etcd/api/range.h"
#include "shard/directory/locate.h"
#include "shard/request/answers.h"

namespace flotilla::etcd {
namespace {

constexpr Duration kConflictPauseMin = std::chrono::milliseconds(1);
constexpr Duration kConflictPauseMax = std::chrono::milliseconds(80);
// The time that a bulk deletion gets for each key, beyond that of other requests.
constexpr Duration kBulkTimePerKey = std::chrono::microseconds(200);
// Each step takes a round of replication, and one shard of many may have most of the keys.
constexpr std::uint64_t kStepSharesMax = 8;

// It holds if it does for every key of its range, or for a missing key if there is none.
Task<StatusOr<bool>> CheckComparison(const Snapshot* snapshot, const pb::Compare* compare) {
  mvccpb::KeyValue found;
  for (Snapshot::Cursor cursor = Span::Of(*compare); cursor;) {
    CO_ASSIGN_OR_RETURN(auto rows,
                        co_await snapshot->Next(&cursor, compare->target() != pb::Compare::VALUE));
    for (kv::ScanRow& row : rows) {
      ToKeyValue(std::move(row), snapshot->context().keyspace, found);
      if (!Holds(*compare, found)) co_return false;
    }
  }
  co_return Holds(*compare, found);
}

// Adds all that the request may compare or write.
void Declare(const pb::TxnRequest& request, const Keyspace& keyspace, TxnFootprint& footprint) {
  const auto add = [&](const Span& span, KeySet::Access access) {
    footprint.keys.Add(keyspace.id, {span.start, !span.is_key(), span.end}, access);
  };
  const auto name = [&](std::int64_t revision) {
    footprint.newest_named =
        std::max(footprint.newest_named, keyspace.revisions.TimestampOf(revision));
  };
  for (const pb::Compare& compare : request.compare()) {
    add(Span::Of(compare), KeySet::kRead);
    name(std::max(compare.mod_revision(), compare.create_revision()));
  }
  for (const auto* const branch : {&request.success(), &request.failure()}) {
    for (const pb::RequestOp& op : *branch) {
      constexpr KeySet::Access kBoth = KeySet::kRead | KeySet::kWrite;
      if (op.has_request_put()) add(Span::OfKey(op.request_put().key()), kBoth);
      if (op.has_request_delete_range()) add(Span::Of(op.request_delete_range()), kBoth);
      if (op.has_request_txn()) Declare(op.request_txn(), keyspace, footprint);
      name(op.request_range().revision());
      if (const std::int64_t lease = op.request_put().lease(); lease != 0) {
        footprint.leases.insert(keyspace.leases.ToStored(lease));
      }
    }
  }
}

// Whether it has operations, and all of them are serializable ranges.
bool IsSerializable(const pb::TxnRequest& request) {
  const auto allows = [](const pb::RequestOp& op) { return op.request_range().serializable(); };
  return request.success_size() + request.failure_size() > 0 &&
         std::ranges::all_of(request.success(), allows) &&
         std::ranges::all_of(request.failure(), allows);
}

// Most errors would tell the client that nothing was written.
Status ErrorAfterCommit(const Status& cause) {
  // etcd, too, gives this code for a response that is too large to send. Clients do not retry it.
  if (IsEtcdError(cause) && absl::IsResourceExhausted(cause) && !MayPass(cause)) {
    return ErrorOf(cause.code(), std::string(cause.message()) + "; the transaction was committed");
  }
  return ErrorOf(Failure::kTimedOut);
}

Task<Status> ReadPrevious(const Snapshot* snapshot, const pb::PutRequest* put,
                          pb::PutResponse* response) {
  pb::RangeRequest request;
  request.set_key(put->key());
  pb::RangeResponse found;
  CO_RETURN_IF_ERROR(co_await ReadRange(snapshot, &request, &found));
  if (!found.kvs().empty()) response->mutable_prev_kv()->Swap(found.mutable_kvs(0));
  co_return absl::OkStatus();
}

}  // namespace

Task<Status> CheckLeaseExists(Context* context, LeaseId lease) {
  if (!lease) co_return absl::OkStatus();
  const Backend& backend = context->backend();
  const StatusOr<LeaseInfo> info = co_await AwaitResult<LeaseInfo>([&](auto done) {
    backend.node().leases().Inspect(lease, /*with_keys=*/false, {.deadline = backend.Deadline()},
                                    std::move(done));
  });
  co_return info.status();
}

bool TxnRunner::Step::keeps() const {
  return request->request_put().ignore_value() || request->request_put().ignore_lease();
}

const std::string& TxnRunner::Step::value() const {
  return request->request_put().ignore_value() ? kept.value : request->request_put().value();
}

LeaseId TxnRunner::Step::lease(const Keyspace& keyspace) const {
  const pb::PutRequest& put = request->request_put();
  return put.ignore_lease() ? LeaseId(kept.metadata.lease) : keyspace.leases.ToStored(put.lease());
}

Task<Status> TxnRunner::Run() {
  Backend& backend = context_->backend();
  deadline_ = backend.Deadline();
  CO_ASSIGN_OR_RETURN(std::optional<Outcome> outcome, co_await TrySingleWrite());
  // Set after the first conflict.
  std::optional<Backoff> backoff;
  while (!outcome) {
    CO_RETURN_IF_ERROR(context_->call->aborted());
    if (bulk_ == Bulk::kPlanned) CO_RETURN_IF_ERROR(co_await BeginBulkDeletion());
    const StatusOr<Outcome> attempt = co_await Attempt(deadline_);
    if (attempt.ok()) {
      outcome = *attempt;
      break;
    }
    if (InfoOf(ReasonOf(attempt.status())).retry != Retry::kRestartTxn) co_return attempt.status();
    if (bulk_ == Bulk::kTried) options_.footprint->mode = TxnFootprint::Mode::kAlone;
    if (!backoff) backoff = backend.client().NewBackoff(kConflictPauseMin, kConflictPauseMax);
    const bool go_on = co_await SleepFor(backoff->Next());
    if (!go_on || backend.client().Now() >= deadline_) co_return attempt.status();
  }
  if (bulk_ != Bulk::kNo) co_await AwaitResolution(outcome->at);
  const Status responded = co_await Respond(*outcome);
  co_return responded.ok() || !outcome->committed ? responded : ErrorAfterCommit(responded);
}

Task<StatusOr<std::optional<TxnRunner::Outcome>>> TxnRunner::TrySingleWrite() {
  Backend& backend = context_->backend();
  std::optional<SingleWrite> write =
      AsBranchingWrite(*request_, context_->keyspace, *backend.client().image());
  if (!write) {
    write = AsSingleWrite(*request_, context_->keyspace);
    // Across shards the write would be a transaction too, and a failed comparison a second one.
    if (write && !request_->compare().empty() &&
        !AllowsBranches(*backend.client().image(), write->command) &&
        backend.client().image()->cluster_version() >= kBranchesVersion) {
      write.reset();
    }
  }
  return Send(std::move(write));
}

Task<StatusOr<std::optional<TxnRunner::Outcome>>> TxnRunner::TryDelegation() {
  const Backend& backend = context_->backend();
  if (!backend.node().transactions().ShouldDelegate(options_)) return Send(std::nullopt);
  return Send(AsDelegatedWrite(*request_, context_->keyspace, *backend.client().image()));
}

Task<StatusOr<std::optional<TxnRunner::Outcome>>> TxnRunner::Send(
    std::optional<SingleWrite> write) {
  if (!write) co_return std::nullopt;
  Backend& backend = context_->backend();
  // These come first, because they may fail. A transaction then finds out whether that matters.
  std::map<const pb::RangeRequest*, pb::RangeResponse> past;
  for (const pb::RangeRequest* const range : write->past_ranges) {
    CO_ASSIGN_OR_RETURN(const Timestamp now, co_await backend.Present());
    const Status read = co_await ReadPastRange(context_, now, range, &past[range]);
    if (!read.ok()) co_return std::nullopt;
  }
  const GatewayAnswer answer = co_await backend.Write(std::move(write->command), write->guards);
  if (write->guards != nullptr && write->guards->delegated &&
      backend.node().transactions().EndDelegation(options_, answer.status)) {
    co_return std::nullopt;
  }
  // In a branching command, a failed condition is a missing key whose value or lease is to be kept.
  if (ReasonOf(answer.status) == Reason::kConditionFailed ||
      ReasonOf(answer.status) == Reason::kBatchTooLarge) {
    co_return std::nullopt;
  }
  CO_RETURN_IF_ERROR(answer.status);
  const auto& result = std::get<kv::WriteResult>(answer.result);
  if (write->predicates.size() <= kv::kReportedPredicatesMax) {
    FollowBranches(write->predicates, result, *request_, *response_);
  } else {
    const Status retraced = co_await RetraceBranches(&*write, &result);
    if (!retraced.ok()) co_return ErrorOf(Failure::kTimedOut);
  }
  for (const Step& step : steps_) {
    const auto read = past.find(&step.request->request_range());
    if (read != past.end()) step.response->mutable_response_range()->Swap(&read->second);
  }
  const auto deletes = [](const Step& step) { return step.request->has_request_delete_range(); };
  if (std::ranges::count_if(steps_, deletes) == 1 && write->spared == nullptr) {
    std::ranges::find_if(steps_, deletes)->deleted = static_cast<std::int64_t>(result.affected);
  }
  const auto reads = [](const Step& step) { return step.request->has_request_range(); };
  co_return Outcome{.at = result.timestamp,
                    .committed = !std::ranges::all_of(steps_, reads),
                    .reads = result.reads};
}

void TxnRunner::FollowBranches(const std::vector<const pb::TxnRequest*>& predicates,
                               const kv::WriteResult& result, const pb::TxnRequest& request,
                               pb::TxnResponse& response) {
  // A plain write has no predicates, and reports none as failed.
  const auto number = std::ranges::find(predicates, &request) - predicates.begin();
  const bool holds = !result.HasFailed(static_cast<std::size_t>(number));
  response.mutable_header();
  response.set_succeeded(holds);
  for (const pb::RequestOp& op : holds ? request.success() : request.failure()) {
    pb::ResponseOp* const added = response.add_responses();
    if (op.has_request_txn()) {
      FollowBranches(predicates, result, op.request_txn(), *added->mutable_response_txn());
    } else {
      steps_.push_back({.request = &op, .response = added});
    }
  }
}

Task<Status> TxnRunner::RetraceBranches(const SingleWrite* write, const kv::WriteResult* result) {
  Snapshot before = Snapshot::SeenBy(context_, result->timestamp);
  if (result->reads != nullptr) {
    std::size_t next = result->reads->size() - write->compared.size();
    for (const std::string_view key : write->compared)
      before.Provide(key, result->reads->at(next++));
  }
  Status chosen = co_await ChooseSteps(&before, request_, response_);
  co_return chosen;
}

Task<StatusOr<TxnRunner::Outcome>> TxnRunner::Attempt(MonoTime deadline) {
  Backend& backend = context_->backend();
  response_->Clear();
  context_->ReleaseResponses();
  steps_.clear();
  std::shared_ptr<Transaction> txn;
  Timestamp start;
  if (MayWrite(*request_)) {
    if (options_.footprint == nullptr) {
      options_.footprint = std::make_shared<TxnFootprint>();
      Declare(*request_, context_->keyspace, *options_.footprint);
    }
    CO_ASSIGN_OR_RETURN(const auto delegated, co_await TryDelegation());
    if (delegated) co_return *delegated;
    const auto begin = [&](auto done) {
      backend.node().transactions().Begin(options_, deadline, std::move(done));
    };
    CO_ASSIGN_OR_RETURN(txn, co_await AwaitResult<std::shared_ptr<Transaction>>(begin));
    CO_RETURN_IF_ERROR(context_->call->aborted());
    start = txn->start();
    if (!options_.first_try) options_.first_try = txn->id();
  } else {
    CO_ASSIGN_OR_RETURN(start, co_await context_->BeginReading(IsSerializable(*request_)));
  }
  const Snapshot snapshot(context_, start,
                          Planted(Plant::kEtcdCompareUnchecked) ? nullptr : txn.get());
  const bool locked = txn != nullptr && options_.footprint->mode != TxnFootprint::Mode::kOptimistic;
  StatusOr<std::vector<TxnMutation>> mutations = co_await Evaluate(&snapshot);
  if (!mutations.ok() && locked) {
    // The error may follow from the writes of earlier requests in a combined commit.
    const auto confirm = [&](auto done) { txn->ConfirmAndRollBack(deadline, std::move(done)); };
    CO_RETURN_IF_ERROR(co_await AwaitCallback<Status>(confirm));
  }
  CO_RETURN_IF_ERROR(mutations.status());
  // Only a commit gives reads under locks a common timestamp.
  std::vector<TxnRangeDeletion> deletions = BulkRanges();
  if (mutations->empty() && deletions.empty() && !locked) co_return Outcome{.at = start};
  const auto reads = co_await ReadEarlierStates(txn.get(), deadline);
  const auto write = [&](auto done) {
    txn->Write(*std::move(mutations), deadline, std::move(done));
  };
  CO_RETURN_IF_ERROR(co_await AwaitCallback<Status>(write));
  if (!deletions.empty()) CO_RETURN_IF_ERROR(txn->DeleteRanges(std::move(deletions)));
  const auto commit = [&](auto done) { txn->Commit(deadline, std::move(done)); };
  CO_ASSIGN_OR_RETURN(const Timestamp at, co_await AwaitResult<Timestamp>(commit));
  if (reads != nullptr) {
    for (kv::GetResult& read : *reads) txn->Finalize(read);
  }
  co_return Outcome{.at = Planted(Plant::kEtcdReadsBeforeCommit) ? start.Next() : at,
                    .committed = true,
                    .reads = reads};
}

Task<StatusOr<std::vector<TxnMutation>>> TxnRunner::Evaluate(const Snapshot* snapshot) {
  CO_RETURN_IF_ERROR(co_await ChooseSteps(snapshot, request_, response_));
  CO_RETURN_IF_ERROR(co_await Prepare(snapshot));
  StatusOr<std::vector<TxnMutation>> mutations = co_await Mutations(snapshot);
  co_return mutations;
}

Task<std::shared_ptr<std::vector<kv::GetResult>>> TxnRunner::ReadEarlierStates(
    Transaction* txn, MonoTime deadline) const {
  const kv::KeyspaceId keyspace = context_->keyspace.id;
  std::vector<std::string> keys;
  for (const Step& step : steps_) {
    const std::string* const key = KeyReadBy(*step.request);
    if (key == nullptr) continue;
    if (!options_.footprint->keys.keys.contains({keyspace, *key})) co_return nullptr;
    keys.push_back(*key);
  }
  if (keys.empty()) co_return nullptr;
  auto states = co_await AwaitResult<std::vector<kv::GetResult>>(
      [&](auto done) { txn->Get(keyspace, std::move(keys), deadline, std::move(done)); });
  if (!states.ok()) co_return nullptr;
  co_return std::make_shared<std::vector<kv::GetResult>>(*std::move(states));
}

Task<Status> TxnRunner::ChooseSteps(const Snapshot* snapshot, const pb::TxnRequest* request,
                                    pb::TxnResponse* response) {
  bool holds = true;
  for (int i = 0; holds && i < request->compare_size(); ++i) {
    CO_ASSIGN_OR_RETURN(holds, co_await CheckComparison(snapshot, &request->compare(i)));
  }
  response->mutable_header();
  response->set_succeeded(holds);
  for (const pb::RequestOp& op : holds ? request->success() : request->failure()) {
    pb::ResponseOp* const result = response->add_responses();
    if (op.has_request_txn()) {
      CO_RETURN_IF_ERROR(
          co_await ChooseSteps(snapshot, &op.request_txn(), result->mutable_response_txn()));
    } else {
      steps_.push_back({.request = &op, .response = result});
    }
  }
  co_return absl::OkStatus();
}

Task<Status> TxnRunner::Prepare(const Snapshot* snapshot) {
  for (std::size_t i = 0; i < steps_.size(); ++i) {
    const pb::PutRequest& put = steps_[i].request->request_put();
    if (!steps_[i].keeps()) continue;
    Snapshot::Cursor key = Span::OfKey(put.key());
    CO_ASSIGN_OR_RETURN(auto rows, co_await snapshot->Next(&key, /*keys_only=*/false));
    const bool deleted = std::ranges::any_of(std::span(steps_).first(i), [&](const Step& earlier) {
      return earlier.request->has_request_delete_range() &&
             Span::Of(earlier.request->request_delete_range()).Contains(put.key());
    });
    if (rows.empty() || deleted) {
      CO_RETURN_IF_ERROR(co_await CheckLeases(i));
      co_return ErrorOf(Failure::kKeyNotFound);
    }
    steps_[i].kept = std::move(rows.front());
  }
  for (const Step& step : steps_) {
    const pb::RangeRequest& range = step.request->request_range();
    // Inside a transaction, etcd compares even a negative revision with the compacted one, which is
    // -1 before the first compaction.
    if (range.revision() == -1) CO_RETURN_IF_ERROR(co_await context_->RefreshKeyspace());
    if (range.revision() == 0 || (range.revision() == -1 && context_->keyspace.compacted == 0))
      continue;
    const Status read = co_await ReadPastRange(context_, snapshot->at(), &range,
                                               step.response->mutable_response_range());
    if (absl::IsOutOfRange(read)) CO_RETURN_IF_ERROR(co_await CheckLeases(steps_.size()));
    CO_RETURN_IF_ERROR(read);
  }
  co_return absl::OkStatus();
}

Task<Status> TxnRunner::CheckLeases(std::size_t steps) {
  for (std::size_t i = 0; i < steps; ++i) {
    CO_RETURN_IF_ERROR(co_await CheckLeaseExists(context_, steps_[i].lease(context_->keyspace)));
  }
  co_return absl::OkStatus();
}

Task<StatusOr<std::vector<TxnMutation>>> TxnRunner::Mutations(const Snapshot* base) {
  std::vector<TxnMutation> mutations;
  Snapshot snapshot = *base;
  const Backend& backend = context_->backend();
  const kv::KeyspaceId keyspace = context_->keyspace.id;
  for (Step& step : steps_) {
    if (step.request->has_request_put()) {
      const std::string& key = step.request->request_put().key();
      snapshot.Put(key, {}, {});
      mutations.push_back({.keyspace = keyspace,
                           .key = key,
                           .value = step.value(),
                           .lease = step.lease(context_->keyspace)});
    }
    if (!step.request->has_request_delete_range()) continue;
    const Span span = Span::Of(step.request->request_delete_range());
    // The commit does not see the leases of the puts that this undoes.
    for (const Step& earlier : std::span(steps_.data(), &step)) {
      const pb::PutRequest& put = earlier.request->request_put();
      if (put.lease() != 0 && span.Contains(put.key()))
        CO_RETURN_IF_ERROR(co_await CheckLeaseExists(context_, earlier.lease(context_->keyspace)));
    }
    if (bulk_ != Bulk::kNo && !span.is_key()) {
      std::erase_if(mutations, [&](const TxnMutation& one) { return span.Contains(one.key); });
      snapshot.Delete(span);
      continue;
    }
    const std::int64_t before = std::ssize(mutations);
    for (Snapshot::Cursor cursor = span; cursor;) {
      CO_ASSIGN_OR_RETURN(auto rows, co_await snapshot.Next(&cursor, /*keys_only=*/true));
      for (kv::ScanRow& row : rows) {
        mutations.push_back({.keyspace = keyspace, .deletes = true, .key = std::move(row.key)});
      }
      if (span.is_key() || mutations.size() < backend.settings().bulk_deletions.keys_min) continue;
      if (backend.client().image()->cluster_version() >= kRangeIntentsVersion) {
        bulk_ = Bulk::kPlanned;
        co_return Error(Reason::kTxnConflict, "the deletion begins again, with range intents");
      }
      if (mutations.size() <= kv::kBatchOpsMax) continue;
      co_return Error(Reason::kBatchTooLarge,
                      fmt::format("one request may delete at most {} keys until the upgrade is "
                                  "finalized: run `kvctl upgrade finalize`, or delete in parts",
                                  kv::kBatchOpsMax));
    }
    step.deleted = std::ssize(mutations) - before;
    snapshot.Delete(span);
  }
  co_return mutations;
}

std::vector<Span> TxnRunner::DeletedRanges() const {
  std::vector<Span> spans;
  for (const Step& step : steps_) {
    if (!step.request->has_request_delete_range()) continue;
    Span span = Span::Of(step.request->request_delete_range());
    if (!span.is_key() && !span.empty()) spans.push_back(std::move(span));
  }
  return spans;
}

std::vector<TxnRangeDeletion> TxnRunner::BulkRanges() const {
  std::vector<TxnRangeDeletion> ranges;
  if (bulk_ == Bulk::kNo) return ranges;
  const Backend& backend = context_->backend();
  const kv::KeyspaceId keyspace = context_->keyspace.id;
  const std::shared_ptr<const DirectoryImage> image = backend.client().image();
  for (Span& span : DeletedRanges()) {
    const std::uint64_t shares = std::clamp<std::uint64_t>(
        ShardsOf(WatchRange{keyspace, span.start, span.end}, *image).size(), 1, kStepSharesMax);
    const std::uint64_t step_bytes =
        std::max<std::uint64_t>(backend.settings().bulk_deletions.step_bytes / shares, 1);
    ranges.push_back({keyspace, std::move(span.start), std::move(span.end), step_bytes});
  }
  return ranges;
}

Task<Status> TxnRunner::BeginBulkDeletion() {
  CO_ASSIGN_OR_RETURN(const Timestamp now, co_await context_->backend().Present());
  const Snapshot snapshot(context_, now);
  std::int64_t keys = 0;
  for (Span& span : DeletedRanges()) {
    CO_ASSIGN_OR_RETURN(const std::int64_t count, co_await snapshot.Count(std::move(span)));
    keys += count;
  }
  deadline_ = context_->backend().Deadline() + keys * kBulkTimePerKey;
  options_.timeout += keys * kBulkTimePerKey;
  // Locking a range reads all of it, so the next attempt is optimistic whatever came before.
  options_.first_try = {};
  options_.footprint = std::make_shared<TxnFootprint>();
  Declare(*request_, context_->keyspace, *options_.footprint);
  options_.footprint->uncontended = true;
  bulk_ = Bulk::kTried;
  co_return absl::OkStatus();
}

// A range intent covers its first key until the shard has resolved all of it.
Task<> TxnRunner::AwaitResolution(Timestamp commit) const {
  const LocalClient& client = context_->backend().client();
  const Snapshot snapshot(context_, commit);
  for (const Span& span : DeletedRanges()) {
    const WatchRange range{context_->keyspace.id, span.start, span.end};
    const std::shared_ptr<const DirectoryImage> image = client.image();
    for (const ShardDescriptor* shard : ShardsOf(range, *image)) {
      for (bool resolved = false; !resolved && client.Now() < deadline_;) {
        Snapshot::Cursor first = Span::OfKey(PartInShard(range, *shard).start);
        const auto read = co_await snapshot.Next(&first, /*keys_only=*/true);
        resolved = read.ok();
        if (resolved) continue;
        const Status paused = co_await context_->Pause(kConflictPauseMax);
        if (!paused.ok()) co_return;
      }
    }
  }
}

Task<Status> TxnRunner::Respond(Outcome outcome) {
  Snapshot snapshot(context_, outcome.committed ? outcome.at.Previous() : outcome.at);
  for (std::size_t next = 0; const Step& step : steps_) {
    const std::string* const key = outcome.reads ? KeyReadBy(*step.request) : nullptr;
    if (key != nullptr) snapshot.Provide(*key, outcome.reads->at(next++));
  }
  // The steps before the first change report the revision that they have seen.
  bool changed = false;
  for (Step& step : steps_) {
    const pb::RequestOp& op = *step.request;
    pb::ResponseHeader* header = nullptr;
    if (op.has_request_range()) {
      pb::RangeResponse* const range = step.response->mutable_response_range();
      if (op.request_range().revision() <= 0) {
        CO_RETURN_IF_ERROR(co_await ReadRange(&snapshot, &op.request_range(), range));
      }
      header = range->mutable_header();
    } else if (op.has_request_put()) {
      pb::PutResponse* const put = step.response->mutable_response_put();
      if (op.request_put().prev_kv()) {
        CO_RETURN_IF_ERROR(co_await ReadPrevious(&snapshot, &op.request_put(), put));
      }
      if (step.keeps() && step.kept.key.empty()) {
        Snapshot::Cursor key = Span::OfKey(op.request_put().key());
        CO_ASSIGN_OR_RETURN(auto rows, co_await snapshot.Next(&key, /*keys_only=*/false));
        if (!rows.empty()) step.kept = std::move(rows.front());
      }
      snapshot.Put(op.request_put().key(), step.value(), step.lease(context_->keyspace));
      changed = true;
      header = put->mutable_header();
    } else {
      CO_RETURN_IF_ERROR(co_await RespondToDeletion(&snapshot, &step));
      changed = changed || step.response->response_delete_range().deleted() > 0;
      header = step.response->mutable_response_delete_range()->mutable_header();
    }
    header->set_revision(context_->RevisionOf(changed ? outcome.at : snapshot.at()));
  }
  context_->FillHeader(outcome.at, *response_);
  co_return absl::OkStatus();
}

Task<Status> TxnRunner::RespondToDeletion(Snapshot* snapshot, const Step* step) const {
  const pb::DeleteRangeRequest& request = step->request->request_delete_range();
  pb::RangeResponse found;
  if (!step->deleted || (request.prev_kv() && *step->deleted > 0)) {
    pb::RangeRequest range;
    range.set_key(request.key());
    range.set_range_end(request.range_end());
    range.set_count_only(!request.prev_kv());
    CO_RETURN_IF_ERROR(co_await ReadRange(snapshot, &range, &found, deleted_));
  }
  pb::DeleteRangeResponse& response = *step->response->mutable_response_delete_range();
  response.set_deleted(step->deleted.value_or(found.count()));
  response.mutable_prev_kvs()->Swap(found.mutable_kvs());
  snapshot->Delete(Span::Of(request));
  co_return absl::OkStatus();
}

}  // namespace flotilla::etcd
