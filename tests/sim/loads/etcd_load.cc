#include "tests/sim/loads/etcd_load.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "server/etcd/api/errors.h"

namespace flotilla::sim {
namespace {

namespace epb = etcdserverpb;

constexpr ProcessId kEtcdProcess = 950;
constexpr int kEtcdClients = 3;
constexpr int kEtcdBurst = 20;
constexpr std::size_t kEtcdKeys = 6;
// So few that each id is used again and again.
constexpr std::uint64_t kEtcdLeases = 2;
constexpr Duration kEtcdPause = std::chrono::milliseconds(250);

std::string EtcdKey(std::size_t number) { return fmt::format("k{}", number); }

std::int64_t OldestPosition(const std::vector<EtcdHistory::Watch*>& watches) {
  return std::ranges::min(watches, {}, &EtcdHistory::Watch::position)->position;
}

}  // namespace

EtcdLoad::EtcdLoad(EventLoop* loop, SimCluster* cluster, std::uint64_t seed, std::string tenant,
                   ProcessId number)
    : tenant_(std::move(tenant)), caller_(loop, cluster, kEtcdProcess + number, seed) {}

// Only compaction releases its history, even if the clocks jump.
KeyspaceSpec EtcdLoad::SpecOf(std::string keyspace) {
  return {.name = std::move(keyspace),
          .retention = std::chrono::years(50),
          .split_keys = {EtcdKey(kEtcdKeys / 2)},
          .revision_origin = Timestamp()};
}

Task<> EtcdLoad::Run() {
  const KeyspaceSpec spec = SpecOf("etcd");
  for (; tenant_.empty(); co_await SleepFor(kEtcdPause)) {
    const NodeCaller::Target target = co_await caller_.AnyNode();
    const Status created = co_await caller_.Call<Status>(
        target, [&](Node& node, MonoTime deadline, NodeCaller::Reply<Status> reply) {
          node.ChangeDirectory(CreateKeyspaceCall{spec}, deadline,
                               [reply](const DirectoryAnswer& answer) { reply(answer.status); });
        });
    if (created.ok() || ReasonOf(created) == Reason::kKeyspaceExists) break;
    last_error_ = MessageOf(created);
  }
  auto& watches = history_.watches;
  watches = {{"k", "l"}, {EtcdKey(0), EtcdKey(2)}, {EtcdKey(1), EtcdKey(5)}, {EtcdKey(4), ""}};
  std::int64_t all_until = 0;
  std::int64_t others_until = 0;
  caller_.Spawn(RunStreams({&watches[0]}, &all_until));
  caller_.Spawn(RunStreams({&watches[1], &watches[2], &watches[3]}, &others_until));
  for (; clients_ < kEtcdClients; ++clients_) caller_.Spawn(RunClient());
  while (clients_ > 0) co_await SleepFor(kEtcdPause);
  for (others_until = floor_; streams_ > 1;) co_await SleepFor(kEtcdPause);
  for (all_until = floor_; streams_ > 0;) co_await SleepFor(kEtcdPause);
  caller_.Fail(history_.Check());
}

template <class Response>
Task<StatusOr<Response>> EtcdLoad::Invoke(const char* path, const etcd::Message* request,
                                          std::optional<NodeCaller::Target> target) {
  if (!target) target = co_await caller_.AnyNode();
  StatusOr<Response> response =
      co_await InvokeEtcd<Response>(&caller_.cluster(), target->node, path, request, tenant_);
  if (response.ok()) co_return response;
  const Status error = response.status();
  last_error_ = fmt::format("{}: {}", path, MessageOf(error));
  if (absl::IsDataLoss(error) || error == ErrorOf(etcd::Failure::kFutureRevision) ||
      (absl::IsInvalidArgument(error) && error != ErrorOf(etcd::Failure::kKeyNotFound))) {
    caller_.Fail("etcd " + last_error_);
  }
  co_return error;
}

Task<> EtcdLoad::RunClient() {
  for (bool done = false; !done;) {
    // The clients start together, so that their requests overlap.
    co_await SleepFor(kEtcdPause - caller_.now().time_since_epoch() % kEtcdPause +
                      caller_.UpTo(kEtcdPause / 25));
    const bool last = ended_;
    if (!last && caller_.random().Chance(0.1)) co_await ChangeLease();
    if (!last && caller_.random().Chance(0.1)) co_await ListSerializably();
    if (!last && caller_.random().Chance(0.02)) co_await Compact();
    if (!last && hashes_ && caller_.random().Chance(0.1)) co_await CompareHashes();
    if (!last && caller_.random().Chance(0.03)) {
      const NodeCaller::Target target = co_await caller_.AnyNode();
      for (int i = 0; i < kEtcdBurst; ++i, ++clients_) caller_.Spawn(JoinBurst(target));
    }
    const bool succeeded = co_await Transact();
    done = last && succeeded;
  }
  --clients_;
}

Task<> EtcdLoad::JoinBurst(NodeCaller::Target target) {
  co_await SleepFor(caller_.UpTo(kEtcdPause / 8));
  if (caller_.Runs(target)) co_await Transact(target);
  --clients_;
}

Task<bool> EtcdLoad::Transact(std::optional<NodeCaller::Target> target) {
  EtcdHistory::Request request{.txn = NewTxn(), .floor = floor_};
  const std::int64_t past = request.txn.success(0).request_range().revision();
  const bool compacted = past > 0 && past < compaction_done_;
  const auto response = co_await Invoke<epb::TxnResponse>("kv/txn", &request.txn, target);
  const Status& status = response.status();
  if (status == ErrorOf(etcd::Failure::kCompacted) ? past >= compaction_sent_ && past > 0
                                                   : status.ok() && compacted) {
    caller_.Fail(fmt::format("an etcd read at {} after compaction to {} got: {}", past,
                             compaction_done_, status.ToString()));
  }
  if (response.ok()) {
    request.response = *response;
    floor_ = std::max(floor_, response->header().revision());
  }
  if (status.ok() || absl::IsAborted(status) || absl::IsInternal(status) ||
      status == ErrorOf(etcd::Failure::kTimedOut)) {
    history_.requests.push_back(std::move(request));
  }
  co_return status.ok();
}

Task<> EtcdLoad::ListSerializably() {
  epb::RangeRequest request;
  request.set_key("k");
  request.set_range_end("l");
  request.set_serializable(true);
  const auto response = co_await Invoke<epb::RangeResponse>("kv/range", &request);
  if (response.ok()) history_.lists.push_back(*response);
}

Task<> EtcdLoad::CompareHashes() {
  epb::HashKVRequest request;
  const auto present = co_await Invoke<epb::HashKVResponse>("maintenance/hashkv", &request);
  if (!present.ok()) co_return;
  co_await SleepFor(caller_.UpTo(2 * kEtcdPause));
  request.set_revision(present->hash_revision());
  const auto again = co_await Invoke<epb::HashKVResponse>("maintenance/hashkv", &request);
  if (!again.ok()) co_return;
  ++compared_hashes_;
  if (again->hash() != present->hash()) {
    caller_.Fail(fmt::format("etcd's revision {} has the hashes {:x} and {:x}", request.revision(),
                             present->hash(), again->hash()));
  }
}

Task<> EtcdLoad::ChangeLease() {
  epb::LeaseGrantRequest grant;
  grant.set_id(static_cast<std::int64_t>(caller_.random().Between(1, kEtcdLeases)));
  const auto granted = co_await Invoke<epb::LeaseGrantResponse>("lease/grant", &grant);
  if (granted.ok()) co_return;
  epb::LeaseRevokeRequest revoke;
  revoke.set_id(grant.id());
  const auto revoked = co_await Invoke<epb::LeaseRevokeResponse>("lease/revoke", &revoke);
  if (revoked.ok()) floor_ = std::max(floor_, revoked->header().revision());
}

// Up to the oldest position, so that no watch may be canceled.
Task<> EtcdLoad::Compact() {
  epb::CompactionRequest request;
  request.set_revision(
      std::ranges::min_element(history_.watches, {}, &EtcdHistory::Watch::position)->position + 1);
  compaction_sent_ = std::max(compaction_sent_, request.revision());
  const auto response = co_await Invoke<epb::CompactionResponse>("kv/compaction", &request);
  if (response.ok()) compaction_done_ = std::max(compaction_done_, request.revision());
}

epb::TxnRequest EtcdLoad::NewTxn() {
  Random& random = caller_.random();
  epb::TxnRequest txn;
  if (random.Chance(0.15)) {
    epb::RangeRequest& range = *txn.add_success()->mutable_request_range();
    range.set_key("k");
    range.set_range_end("l");
    range.set_revision(
        caller_.OneOf<std::int64_t>({0, floor_, compaction_done_, compaction_done_ - 1}));
    return txn;
  }
  const std::size_t first = random.Below(kEtcdKeys);
  const std::size_t second = random.Between(first + 1, kEtcdKeys);
  if (random.Chance(0.6)) {
    AddComparison(EtcdKey(random.Chance(0.5) ? first : random.Below(kEtcdKeys)), txn);
    AddOperation(first, second, *txn.add_failure());
  }
  AddOperation(first, second, *txn.add_success());
  if (second < kEtcdKeys && random.Chance(0.6)) AddOperation(second, kEtcdKeys, *txn.add_success());
  return txn;
}

void EtcdLoad::AddComparison(const std::string& key, epb::TxnRequest& txn) {
  epb::Compare& compare = *txn.add_compare();
  compare.set_key(key);
  const std::uint64_t dice = caller_.random().Below(4);
  compare.set_target(dice == 0 ? epb::Compare::CREATE : epb::Compare::MOD);
  if (dice > 0) compare.set_mod_revision(dice == 1 ? floor_ + 1 : last_modified_[key]);
  if (dice != 1) return;
  compare.set_result(epb::Compare::LESS);
  compare.set_range_end("l");
}

void EtcdLoad::AddOperation(std::size_t key, std::size_t end, epb::RequestOp& op) {
  Random& random = caller_.random();
  const std::uint64_t dice = random.Below(20);
  if (dice < 11) {
    epb::PutRequest& put = *op.mutable_request_put();
    put.set_key(EtcdKey(key));
    put.set_value(tenant_ + std::to_string(next_value_++));
    put.set_prev_kv(random.Chance(0.3));
    put.set_ignore_lease(dice == 0);
    if (dice <= kEtcdLeases) put.set_lease(static_cast<std::int64_t>(dice));
  } else if (dice < 14) {
    epb::DeleteRangeRequest& removal = *op.mutable_request_delete_range();
    removal.set_key(EtcdKey(key));
    if (random.Chance(0.4)) removal.set_range_end(EtcdKey(end));
    removal.set_prev_kv(random.Chance(0.5));
  } else if (dice < 19) {
    epb::RangeRequest& range = *op.mutable_request_range();
    range.set_key(EtcdKey(random.Below(key + 1)));
    if (random.Chance(0.7)) range.set_range_end("l");
    range.set_limit(static_cast<std::int64_t>(random.Below(3)));
  } else {
    epb::TxnRequest& nested = *op.mutable_request_txn();
    AddComparison(EtcdKey(random.Below(kEtcdKeys)), nested);
    AddOperation(key, end, *nested.add_success());
    AddOperation(key, end, *nested.add_failure());
  }
}

Task<> EtcdLoad::RunStreams(Watches watches, const std::int64_t* until) {
  for (++streams_; *until == 0 || OldestPosition(watches) < *until;) {
    co_await RunStream(&watches, until);
    co_await SleepFor(caller_.UpTo(kEtcdPause));
  }
  --streams_;
}

Task<> EtcdLoad::RunStream(const Watches* watches, const std::int64_t* until) {
  Random& random = caller_.random();
  const NodeCaller::Target target = co_await caller_.AnyNode();
  const auto call = EtcdCall::Start(caller_.cluster(), target.node, "watch", nullptr,
                                    random.Chance(0.5), tenant_);
  epb::WatchRequest progress;
  progress.mutable_progress_request();
  for (const EtcdHistory::Watch* watch : *watches) {
    epb::WatchRequest request;
    epb::WatchCreateRequest& create = *request.mutable_create_request();
    create.set_key(watch->key);
    create.set_range_end(watch->range_end);
    create.set_start_revision(watch->position + 1);
    create.set_prev_kv(true);
    create.set_progress_notify(random.Chance(0.5));
    call->Request(request);
    if (random.Chance(0.3)) call->Request(progress);
  }
  const MonoTime end = caller_.now() + caller_.UpTo(std::chrono::seconds(15));
  MonoTime next_progress = caller_.now();
  std::size_t created = 0;
  while (!call->end() && caller_.now() < end &&
         (*until == 0 || OldestPosition(*watches) < *until)) {
    if (caller_.now() >= next_progress) {
      call->Request(progress);
      next_progress = caller_.now() + 4 * kEtcdPause;
      caller_.After(4 * kEtcdPause, [call] { call->Notify(); });
    }
    co_await call->Changed();
    if (const auto response = call->Take<epb::WatchResponse>()) {
      OnWatchResponse(*watches, *response, created);
      if (!response->events().empty() && random.Chance(0.2)) call->Request(progress);
    }
    if (!ended_ && random.Chance(0.02)) co_await SleepFor(caller_.UpTo(4 * kEtcdPause));
  }
  call->Abort(etcd::CanceledError());
}

void EtcdLoad::OnWatchResponse(const Watches& watches, const epb::WatchResponse& response,
                               std::size_t& created) {
  floor_ = std::max(floor_, response.header().revision());
  if (response.canceled() ||
      (!response.created() && std::cmp_greater_equal(response.watch_id(), created))) {
    caller_.Fail("an etcd watch got " + response.ShortDebugString());
  } else if (response.created()) {
    ++created;
  } else if (response.watch_id() >= 0) {
    caller_.Fail(watches[static_cast<std::size_t>(response.watch_id())]->Add(response));
    for (const mvccpb::Event& event : response.events()) {
      last_modified_[event.kv().key()] =
          event.type() == mvccpb::Event::PUT ? event.kv().mod_revision() : 0;
    }
  } else {
    ++progress_responses_;
    for (std::size_t i = 0; i < created; ++i) caller_.Fail(watches[i]->Add(response));
  }
}

}  // namespace flotilla::sim
