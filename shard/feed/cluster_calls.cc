#include "shard/feed/cluster_calls.h"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <iterator>

#include "base/planted.h"
#include "kv/mvcc/change_collector.h"

namespace flotilla {
namespace {

constexpr Duration kChangesTimeout = std::chrono::seconds(5);
constexpr Duration kBulkChangesTimeout = std::chrono::seconds(30);
constexpr std::size_t kOneTimestampBytesMax = 256 << 20;

// Collects the responses to the requests 0, 1, and so on.
class OrderedAnswers final : public AnswerSink {
 public:
  OrderedAnswers(std::size_t count, Completion<std::vector<GatewayAnswer>> done)
      : answers_(count), open_(count), done_(std::move(done)) {}

  void OnAnswers(std::vector<GatewayAnswer> answers) override {
    if (answers.empty()) return;
    for (GatewayAnswer& answer : answers) {
      const std::size_t place = answer.id;
      answers_[place] = std::move(answer);
    }
    if (open_.fetch_sub(answers.size()) == answers.size()) done_(std::move(answers_));
  }

 private:
  std::vector<GatewayAnswer> answers_;
  std::atomic<std::size_t> open_;
  Completion<std::vector<GatewayAnswer>> done_;
};

}  // namespace

Task<StatusOr<Timestamp>> ClusterCalls::FreshTimestamp(MonoTime deadline) const {
  StatusOr<Timestamp> taken = co_await AwaitCallback<StatusOr<Timestamp>>(
      [&](Completion<StatusOr<Timestamp>> done) { world_.timestamp(deadline, std::move(done)); });
  co_return taken;
}

Task<Status> ClusterCalls::RefreshDirectory(MonoTime deadline) const {
  Status refreshed = co_await AwaitCallback<Status>([&](Completion<Status> done) {
    world_.gateway->RefreshKeyspaces(deadline, std::move(done));
  });
  co_return refreshed;
}

Task<GatewayAnswer> ClusterCalls::Ask(GatewayCall call, MonoTime deadline) const {
  std::vector<GatewayCall> calls;
  calls.push_back(std::move(call));
  std::vector<GatewayAnswer> answers = co_await AskAll(std::move(calls), deadline);
  co_return std::move(answers.front());
}

Task<std::vector<GatewayAnswer>> ClusterCalls::AskAll(std::vector<GatewayCall> calls,
                                                      MonoTime deadline) const {
  if (calls.empty()) co_return std::vector<GatewayAnswer>();
  std::vector<GatewayRequest> requests;
  requests.reserve(calls.size());
  for (GatewayCall& call : calls) {
    requests.push_back({.id = requests.size(), .deadline = deadline, .call = std::move(call)});
  }
  std::vector<GatewayAnswer> answers = co_await AwaitCallback<std::vector<GatewayAnswer>>(
      [&](Completion<std::vector<GatewayAnswer>> done) {
        world_.gateway->Submit(std::move(requests),
                               std::make_shared<OrderedAnswers>(calls.size(), std::move(done)));
      });
  co_return answers;
}

Task<StatusOr<kv::ChangesPage>> ClusterCalls::ReadChanges(kv::ChangesRequest request) const {
  kv::ChangesPage all{.end = request.end, .through = request.as_of};
  std::size_t bytes = 0;
  while (request.start < request.end) {
    GatewayCall call = ChangesCall{request};
    const MonoTime deadline = Now() + (request.bulk ? kBulkChangesTimeout : kChangesTimeout);
    GatewayAnswer answer = co_await Ask(std::move(call), deadline);
    if (!answer.status.ok()) co_return answer.status;
    auto& page = std::get<kv::ChangesPage>(answer.result);
    all.through = std::min(all.through, page.through);
    for (const kv::Change& change : page.changes) bytes += change.bytes();
    std::ranges::move(page.changes, std::back_inserter(all.changes));
    if (bytes / 2 > request.page_bytes) bytes = kv::FitChanges(all, request.page_bytes);
    if (bytes > kOneTimestampBytesMax) {
      co_return Error(Reason::kBatchTooLarge,
                      "the changes at one timestamp exceed 256 MiB: watch a smaller range, or "
                      "without previous values");
    }
    request.as_of = all.through;
    request.start = Planted(Plant::kFeedEndsAtShard) ? request.end : std::move(page.end);
  }
  kv::FitChanges(all, request.page_bytes);
  co_return all;
}

bool EndsWatch(const Status& error) {
  const Reason reason = ReasonOf(error);
  return reason == Reason::kTimestampTooOld || reason == Reason::kKeyspaceNotFound ||
         reason == Reason::kBatchTooLarge || reason == Reason::kVersionMismatch ||
         reason == Reason::kDataDamaged;
}

}  // namespace flotilla
