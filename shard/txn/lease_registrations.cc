#include "shard/txn/lease_registrations.h"

#include <chrono>
#include <utility>

#include "base/task_status.h"
#include "shard/request/answers.h"
#include "shard/txn/lease_spans.h"

namespace flotilla {
namespace {

// A put with an older registration starts the next check, but does not wait for it.
constexpr Duration kRegistrationRefreshAfter =
    std::chrono::milliseconds(kv::kRegistrationValidMs / 4);
// It leaves each put the rest to reach its shard.
constexpr Duration kRegistrationSharedFor = 3 * kRegistrationRefreshAfter;
// A check outlasts the call that has started it, so that the next attempt finds its result.
constexpr Duration kRegistrationCheckTimeout = std::chrono::seconds(10);
constexpr std::size_t kRegistrationsMax = 16'384;
constexpr Duration kRegisterRetryPause = std::chrono::milliseconds(10);

}  // namespace

LeaseRegistrations::LeaseRegistrations(const LocalClient* client, Transactions* transactions,
                                       TaskScope* scope)
    : client_(client),
      scope_(scope),
      one_shots_{.transactions = transactions,
                 .gateway = client->gateway(),
                 .timers = &scope->strand(),
                 .clock = &client->clock(),
                 .image = [client] { return client->image(); }} {}

Task<StatusOr<Timestamp>> LeaseRegistrations::Get(LeaseId lease, LeaseSpan span, Timestamp refused,
                                                  MonoTime deadline) {
  const std::string row = LeaseSpanKey(lease, span);
  if (entries_.size() >= kRegistrationsMax) entries_.clear();
  std::shared_ptr<Entry>& stored = entries_[row];
  if (stored == nullptr) stored = std::make_shared<Entry>();
  const std::shared_ptr<Entry> entry = stored;
  // An earlier check may have missed the lease's grant.
  const std::uint64_t first_own_check = entry->checks_begun + 1;
  for (;;) {
    const MonoTime now = client_->Now();
    const bool usable = entry->known > refused && now < entry->known_since + kRegistrationSharedFor;
    if (usable && now < entry->known_since + kRegistrationRefreshAfter) co_return entry->known;
    if (entry->checks_ended >= first_own_check) co_return usable ? entry->known : entry->result;
    if (scope_->stopping()) co_return StoppingError();
    if (now >= deadline) {
      co_return GivenUp(/*in_flight_write=*/false, "the lease's shard did not respond");
    }
    if (entry->checks_begun == entry->checks_ended) {
      ++entry->checks_begun;
      scope_->Spawn(Refresh(lease, row, entry));
      continue;
    }
    if (usable) co_return entry->known;
    co_await AwaitCallback<bool>(
        [&](Completion<bool> done) { entry->waiters.push_back(std::move(done)); });
  }
}

Task<> LeaseRegistrations::Refresh(LeaseId lease, std::string row, std::shared_ptr<Entry> entry) {
  const MonoTime begun = client_->Now();
  entry->result = co_await Check(lease, std::move(row), static_cast<bool>(entry->known),
                                 begun + kRegistrationCheckTimeout);
  if (entry->result.ok()) {
    entry->known = *entry->result;
    entry->known_since = begun;
  }
  ++entry->checks_ended;
  for (Completion<bool>& waiter : std::exchange(entry->waiters, {})) waiter(true);
}

Task<StatusOr<Timestamp>> LeaseRegistrations::Check(LeaseId lease, std::string row,
                                                    bool probably_exists, MonoTime deadline) {
  CO_ASSIGN_OR_RETURN(const auto leases, co_await FindLeaseKeyspace(client_, deadline));
  StatusOr<Timestamp> at = Timestamp();
  if (!leases) co_return at;
  if (probably_exists) at = co_await Read(*leases, lease, row, deadline);
  if (at.ok() && !*at) at = co_await Register(*leases, lease, row, deadline);
  if (!at.ok() || *at) co_return at;
  std::vector<LeaseId> ended{lease};
  const Status confirmed = co_await ConfirmLeasesEnded(client_, std::move(ended), deadline);
  co_return confirmed.ok() ? at : confirmed;
}

Task<StatusOr<Timestamp>> LeaseRegistrations::Read(kv::KeyspaceId leases, LeaseId lease,
                                                   std::string row, MonoTime deadline) const {
  const StatusOr<Timestamp> now = co_await client_->FreshTimestamp(deadline);
  if (!now.ok()) co_return now;
  GatewayCall call = BatchGetCall{.keyspace = leases,
                                  .keys = {std::move(row), LeaseRowKey(lease, LeaseRow::kState)},
                                  .as_of = *now};
  const GatewayAnswer answer = co_await client_->Call(std::move(call), deadline);
  if (!answer.status.ok()) co_return answer.status;
  const auto& rows = std::get<std::vector<kv::GetResult>>(answer.result);
  co_return rows.front().found&& rows.back().found ? *now : Timestamp();
}

Task<StatusOr<Timestamp>> LeaseRegistrations::Register(kv::KeyspaceId leases, LeaseId lease,
                                                       std::string row, MonoTime deadline) const {
  OneShotTxn txn;
  txn.compare.push_back({.keyspace = leases,
                         .key = LeaseRowKey(lease, LeaseRow::kState),
                         .kind = kv::ConditionKind::kExists});
  txn.success.emplace_back(TxnMutation{.keyspace = leases, .key = std::move(row)});
  using Result = StatusOr<OneShotResult>;
  while (client_->Now() < deadline) {
    const Result result = co_await AwaitCallback<Result>([&](Completion<Result> done) {
      OneShotRunner::Start(one_shots_, txn, deadline,
                           Random(lease.value() + client_->self().value()), std::move(done));
    });
    if (result.ok()) co_return result->succeeded ? result->timestamp : Timestamp();
    // A registration without a put has no effect that a client can see.
    if (ReasonOf(result.status()) != Reason::kOutcomeUnknown) co_return result.status();
    const bool go_on = co_await SleepFor(kRegisterRetryPause);
    if (!go_on) co_return StoppingError();
  }
  co_return GivenUp(/*in_flight_write=*/false, "the lease's shard did not respond");
}

}  // namespace flotilla
