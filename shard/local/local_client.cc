#include "shard/local/local_client.h"

#include "shard/api/one_answer.h"
#include "shard/local/ordered_answers.h"

namespace flotilla {

Task<StatusOr<Timestamp>> LocalClient::FreshTimestamp(MonoTime deadline) const {
  StatusOr<Timestamp> taken = co_await AwaitCallback<StatusOr<Timestamp>>(
      [&](Completion<StatusOr<Timestamp>> done) { world_.timestamp(deadline, std::move(done)); });
  co_return taken;
}

Task<Timestamp> LocalClient::IdleTimestamp() const {
  if (image()->cluster_version() < kMemoryRenewalsVersion) co_return Timestamp();
  const StatusOr<Timestamp> taken = co_await AwaitCallback<StatusOr<Timestamp>>(
      [&](Completion<StatusOr<Timestamp>> done) { world_.idle_timestamp(std::move(done)); });
  co_return taken.value_or(Timestamp());
}

Task<Status> LocalClient::RefreshDirectory(MonoTime deadline) const {
  Status refreshed = co_await AwaitCallback<Status>([&](Completion<Status> done) {
    world_.gateway->RefreshKeyspaces(deadline, std::move(done));
  });
  co_return refreshed;
}

Task<GatewayAnswer> LocalClient::Call(GatewayCall call, MonoTime deadline, ReadBy read_by,
                                      std::size_t bytes_max) const {
  GatewayAnswer answer = co_await AwaitCallback<GatewayAnswer>([&](Completion<GatewayAnswer> done) {
    std::vector<GatewayRequest> requests(1);
    requests[0].deadline = deadline;
    requests[0].read_by = read_by;
    requests[0].answer_bytes_max = bytes_max;
    requests[0].call = std::move(call);
    world_.gateway->Submit(std::move(requests), std::make_shared<OneAnswer>(std::move(done)));
  });
  co_return answer;
}

Task<std::vector<GatewayAnswer>> LocalClient::CallAll(std::vector<GatewayCall> calls,
                                                      MonoTime deadline) const {
  if (calls.empty()) co_return std::vector<GatewayAnswer>();
  std::vector<GatewayRequest> requests;
  requests.reserve(calls.size());
  for (GatewayCall& call : calls) {
    requests.push_back({.id = requests.size(), .deadline = deadline, .call = std::move(call)});
  }
  std::vector<GatewayAnswer> answers =
      co_await AwaitCallback<std::vector<GatewayAnswer>>([&](OrderedAnswers::Done done) {
        world_.gateway->Submit(std::move(requests),
                               std::make_shared<OrderedAnswers>(calls.size(), std::move(done)));
      });
  co_return answers;
}

Task<StatusOr<std::vector<kv::ScanRow>>> PagedScan::Next() {
  GatewayCall call = ScanCall{.request = request_, .reader = reader_};
  GatewayAnswer answer = co_await client_->Call(std::move(call), deadline_);
  if (!answer.status.ok()) co_return answer.status;
  auto& page = std::get<kv::ScanPage>(answer.result);
  more_ = page.more;
  request_.start = std::move(page.resume_key);
  co_return std::move(page.rows);
}

}  // namespace flotilla
