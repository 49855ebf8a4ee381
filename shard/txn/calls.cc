#include "shard/txn/calls.h"

#include <algorithm>
#include <map>
#include <mutex>
#include <utility>

#include "base/task_status.h"

namespace flotilla {
namespace {

// Of a step that is repeated when it fails.
constexpr Duration kStepWithin = std::chrono::seconds(2);
// Before a part that was turned away is looked at again: the directory needs a moment.
constexpr Duration kCallPause = std::chrono::milliseconds(10);
constexpr std::size_t kResolutionsInFlightMax = 64;

StatusOr<Timestamp> TimestampOf(const GatewayAnswer& answer) {
  if (!answer.status.ok()) return answer.status;
  return std::get<kv::WriteResult>(answer.result).timestamp;
}

}  // namespace

void TxnCalls::AbandonPrepares() {
  std::unique_lock lock(preparing_mutex_);
  const std::list<std::shared_ptr<OrderedAnswers>> preparing = preparing_;
  lock.unlock();
  for (const std::shared_ptr<OrderedAnswers>& answers : preparing) answers->Abandon();
}

MonoTime TxnCalls::Soon() const { return client_->Now() + kStepWithin; }

Task<GatewayAnswer> TxnCalls::Step(kv::TxnId txn, std::string key,
                                   decltype(kv::TxnCommand::step) step, MonoTime deadline) {
  GatewayCall call = WriteCall{
      .command = Bytes(kv::EncodeTxnCommand({.key = key, .txn = txn, .step = std::move(step)}))};
  GatewayAnswer answer = co_await client_->Call(std::move(call), deadline);
  co_return answer;
}

Task<std::vector<GatewayAnswer>> TxnCalls::Steps(std::vector<Bytes> commands) {
  std::vector<GatewayCall> calls;
  calls.reserve(commands.size());
  for (Bytes& command : commands) calls.emplace_back(WriteCall{.command = std::move(command)});
  return client_->CallAll(std::move(calls), Soon());
}

Task<std::vector<GatewayAnswer>> TxnCalls::Prepare(std::vector<CommitPlan::Part> parts,
                                                   MonoTime deadline) {
  std::vector<GatewayAnswer> answers(parts.size());
  std::vector<std::size_t> open(parts.size());
  for (std::size_t i = 0; i < open.size(); ++i) open[i] = i;
  while (!open.empty()) {
    std::list<std::shared_ptr<OrderedAnswers>>::iterator listed;
    std::vector<GatewayAnswer> got = co_await AwaitCallback<std::vector<GatewayAnswer>>(
        [&](Completion<std::vector<GatewayAnswer>> done) {
          std::vector<GatewayRequest> requests(open.size());
          for (std::size_t i = 0; i < open.size(); ++i) {
            requests[i].id = i;
            requests[i].deadline = deadline;
            requests[i].call = WriteCall{.command = parts[open[i]].prepare};
          }
          auto sink = std::make_shared<OrderedAnswers>(requests.size(), std::move(done));
          {
            const std::lock_guard lock(preparing_mutex_);
            listed = preparing_.insert(preparing_.end(), sink);
          }
          submit_once_(std::move(requests), std::move(sink));
        });
    {
      const std::lock_guard lock(preparing_mutex_);
      preparing_.erase(listed);
    }
    std::vector<std::size_t> again;
    for (std::size_t i = 0; i < got.size(); ++i) {
      if (ReasonOf(got[i].status) == Reason::kWrongShard) again.push_back(open[i]);
      answers[open[i]] = std::move(got[i]);
    }
    open = std::move(again);
    if (open.empty()) break;
    const bool go_on = co_await SleepFor(kCallPause);
    const std::shared_ptr<const DirectoryImage> image = client_->image();
    const bool whole = std::all_of(open.begin(), open.end(), [&](std::size_t part) {
      return IsWhole(parts[part].span, *image);
    });
    if (go_on && whole && client_->Now() < deadline) continue;
    for (const std::size_t part : open) {
      answers[part].status = Error(Reason::kTxnConflict,
                                   "a shard that the transaction uses was split, merged or dropped "
                                   "during the commit: retry the transaction");
    }
    break;
  }
  co_return answers;
}

Task<std::vector<StatusOr<kv::WriteResult>>> TxnCalls::Fence(kv::TxnId txn, kv::TxnRecord record) {
  std::vector<Bytes> commands;
  for (std::uint32_t part = 0; part < record.parts.size(); ++part) {
    const kv::TxnFence fence{.part = part, .valid_until_ms = record.valid_until_ms};
    commands.emplace_back(
        kv::EncodeTxnCommand({.key = record.parts[part].first, .txn = txn, .step = fence}));
  }
  const std::vector<GatewayAnswer> answers = co_await Steps(std::move(commands));
  std::vector<StatusOr<kv::WriteResult>> results;
  for (const GatewayAnswer& answer : answers) {
    if (answer.status.ok()) {
      results.emplace_back(std::get<kv::WriteResult>(answer.result));
    } else {
      results.emplace_back(answer.status);
    }
  }
  co_return results;
}

Task<StatusOr<Timestamp>> TxnCalls::Decide(kv::TxnId txn, std::string anchor, kv::TxnDecide decide,
                                           MonoTime deadline) {
  const GatewayAnswer answer = co_await Step(txn, std::move(anchor), decide, deadline);
  co_return TimestampOf(answer);
}

Task<StatusOr<std::optional<kv::TxnRecord>>> TxnCalls::Record(kv::TxnId txn, std::string anchor) {
  GatewayCall call = TxnRecordCall{.anchor = std::move(anchor), .txn = txn};
  const MonoTime deadline = Soon();
  GatewayAnswer answer = co_await client_->Call(std::move(call), deadline);
  if (!answer.status.ok()) co_return answer.status;
  co_return std::get<TxnRecordResult>(std::move(answer.result)).record;
}

Task<Status> TxnCalls::Resolve(kv::TxnId txn, kv::TxnPart span, Timestamp commit) {
  std::string key = std::move(span.first);
  while (key <= span.last) {
    kv::TxnResolve resolve{.commit = commit, .last = span.last};
    const MonoTime deadline = Soon();
    const GatewayAnswer answer = co_await Step(txn, key, resolve, deadline);
    if (IsDropped(answer.status)) break;
    if (!answer.status.ok()) co_return answer.status;
    const auto& result = std::get<kv::WriteResult>(answer.result);
    if (!result.obstacle) break;
    key = result.obstacle->key;
  }
  co_return absl::OkStatus();
}

Task<Status> TxnCalls::Finish(kv::TxnId txn, std::string anchor, std::vector<kv::TxnPart> spans,
                              Timestamp commit) {
  std::vector<Task<Status>> resolutions;
  resolutions.reserve(spans.size());
  for (kv::TxnPart& span : spans) resolutions.push_back(Resolve(txn, std::move(span), commit));
  CO_RETURN_IF_ERROR(co_await RunConcurrently(std::move(resolutions), kResolutionsInFlightMax));
  const MonoTime deadline = Soon();
  const GatewayAnswer answer = co_await Step(txn, std::move(anchor), kv::TxnForget{}, deadline);
  if (IsDropped(answer.status)) co_return absl::OkStatus();
  co_return answer.status;
}

}  // namespace flotilla
