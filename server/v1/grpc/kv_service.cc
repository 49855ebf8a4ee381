#include "server/v1/grpc/kv_service.h"

#include <algorithm>
#include <atomic>
#include <memory>
#include <optional>
#include <utility>

#include "base/turn.h"
#include "server/net/corked_writes.h"
#include "server/v1/codec/authorize.h"
#include "server/v1/grpc/batch_reactor.h"
#include "server/v1/grpc/rpc.h"
#include "server/v1/grpc/scan_reactor.h"
#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

// The calls that end in one GatheringTurn share their TCP segments.
void FinishWithOthers(grpc::ServerUnaryReactor* call, grpc::Status status) {
  thread_local std::vector<std::pair<grpc::ServerUnaryReactor*, grpc::Status>> ending;
  ending.emplace_back(call, std::move(status));
  if (ending.size() > 1) return;
  GatheringTurn::AtEnd([] {
    std::optional<CorkedWrites> corked;
    if (ending.size() > 1) corked.emplace();
    for (auto& [one, its_status] : std::exchange(ending, {})) one->Finish(std::move(its_status));
  });
}

// Ends a unary call.
struct UnaryEnd {
  MeteredCall* reactor = nullptr;
  RequestTimer timer;
  auth::Permit permit;
  std::shared_ptr<auth::Caller> caller;

  void operator()(const Status& status) const {
    timer.Done(status);
    FinishWithOthers(reactor, ToGrpc(permit.Redact(status)));
  }
};

// Finishes one unary call with its one answer.
template <class Response>
class UnarySink final : public AnswerSink {
 public:
  UnarySink(UnaryEnd end, Response* response, MemoryGrant grant)
      : end_(std::move(end)), response_(response), grant_(std::move(grant)) {}

  void OnAnswers(std::vector<GatewayAnswer> answers) override {
    GatewayAnswer& answer = answers.front();
    if (answer.status.ok()) answer.status = CheckAnswer(answer);
    grant_ = nullptr;
    end_.reactor->Count(WeightOf(answer));
    if (answer.status.ok()) EncodeAnswer(answer, *response_);
    end_(answer.status);
  }

 private:
  const UnaryEnd end_;
  Response* const response_;
  MemoryGrant grant_;
};

// Finishes a call of Aggregate, page by page: each goes to whoever holds what comes next.
class Aggregation final : public AnswerSink, public std::enable_shared_from_this<Aggregation> {
 public:
  Aggregation(Gateway* gateway, const Clock* clock, UnaryEnd end, v1::AggregateResponse* response)
      : gateway_(gateway), clock_(clock), end_(std::move(end)), response_(response) {}

  void Ask(GatewayRequest request) {
    request_ = std::move(request);
    AskOn();
  }

  void OnAnswers(std::vector<GatewayAnswer> answers) override {
    const GatewayAnswer& answer = answers.front();
    if (!answer.status.ok()) return end_(answer.status);
    const auto& page = std::get<kv::AggregatePage>(answer.result);
    if (const Status added = kv::AddPage(page, total_); !added.ok()) return end_(added);
    Note(answer.origin);
    if (page.more) {
      std::get<AggregateCall>(request_.call).request.resume = page.resume;
      if (request_.session) request_.session = answer.origin.session;
      AskOn();
      return;
    }
    AnswerOrigin origin = answer.origin;
    if (several_) origin.group = GroupId();
    if (all_until_) origin.staleness = clock_->Now() - *all_until_;
    EncodeAnswer(origin, total_, *response_);
    end_(absl::OkStatus());
  }

 private:
  // Where the node reads for itself, the answer comes while it submits: whoever submits goes on,
  // and no page is asked for inside the one before.
  void AskOn() {
    if (to_ask_.fetch_add(1) > 0) return;
    const std::shared_ptr<Aggregation> self = shared_from_this();
    do {
      gateway_->Submit({request_}, self);
    } while (to_ask_.fetch_sub(1) > 1);
  }
  void Note(const AnswerOrigin& origin) {
    several_ |= group_ && group_ != origin.group;
    group_ = origin.group;
    if (!origin.staleness) return;
    const MonoTime until = clock_->Now() - *origin.staleness;
    all_until_ = std::min(all_until_.value_or(until), until);
  }

  Gateway* const gateway_;
  const Clock* const clock_;
  const UnaryEnd end_;
  v1::AggregateResponse* const response_;
  GatewayRequest request_;
  std::atomic<int> to_ask_ = 0;  // pages, with the one that is being submitted
  kv::AggregatePage total_;
  GroupId group_;
  bool several_ = false;  // of them
  // What had been acknowledged by then is in every page; nothing: each had the newest.
  std::optional<MonoTime> all_until_;
};

class KvService final : public ServiceWithStream<v1::KV, v1::PipelineResponse> {
 public:
  KvService(const PipelineSession::Options& options, Gateway* gateway, const Clock* clock,
            RequestMetrics* metrics, RequestReader* reader, CallGate gate)
      : ServiceWithStream("Pipeline", reader),
        options_(options),
        gateway_(gateway),
        clock_(clock),
        metrics_(metrics),
        gate_(std::move(gate)) {}

  grpc::ServerUnaryReactor* Get(grpc::CallbackServerContext* context, const v1::GetRequest* request,
                                v1::GetResponse* response) override {
    return Unary(Method::kGet, context, request, response);
  }

  grpc::ServerUnaryReactor* BatchGet(grpc::CallbackServerContext* context,
                                     const v1::BatchGetRequest* request,
                                     v1::BatchGetResponse* response) override {
    return Unary(Method::kBatchGet, context, request, response);
  }

  grpc::ServerUnaryReactor* Put(grpc::CallbackServerContext* context, const v1::PutRequest* request,
                                v1::PutResponse* response) override {
    return Unary(Method::kPut, context, request, response);
  }

  grpc::ServerUnaryReactor* Delete(grpc::CallbackServerContext* context,
                                   const v1::DeleteRequest* request,
                                   v1::DeleteResponse* response) override {
    return Unary(Method::kDelete, context, request, response);
  }

  grpc::ServerUnaryReactor* DeleteRange(grpc::CallbackServerContext* context,
                                        const v1::DeleteRangeRequest* request,
                                        v1::DeleteRangeResponse* response) override {
    return Unary(Method::kDeleteRange, context, request, response);
  }

  grpc::ServerUnaryReactor* CompareAndSet(grpc::CallbackServerContext* context,
                                          const v1::CompareAndSetRequest* request,
                                          v1::CompareAndSetResponse* response) override {
    return Unary(Method::kCompareAndSet, context, request, response);
  }

  grpc::ServerUnaryReactor* Batch(grpc::CallbackServerContext* context,
                                  const v1::BatchRequest* request,
                                  v1::BatchResponse* response) override {
    return Unary(Method::kBatch, context, request, response);
  }

  grpc::ServerUnaryReactor* History(grpc::CallbackServerContext* context,
                                    const v1::HistoryRequest* request,
                                    v1::HistoryResponse* response) override {
    return Unary(Method::kHistory, context, request, response);
  }

  grpc::ServerUnaryReactor* Aggregate(grpc::CallbackServerContext* context,
                                      const v1::AggregateRequest* request,
                                      v1::AggregateResponse* response) override {
    return Serve(Method::kAggregate, context, request,
                 [this, response](std::vector<GatewayRequest> calls, const UnaryEnd& end) {
                   std::make_shared<Aggregation>(gateway_, clock_, end, response)
                       ->Ask(std::move(calls.front()));
                 });
  }

  grpc::ServerWriteReactor<v1::ScanResponse>* Scan(grpc::CallbackServerContext* context,
                                                   const v1::ScanRequest* request) override {
    CallAdmission admission = gate_.AdmitStream<v1::ScanRequest>(*context);
    if (!admission.status.ok()) {
      return new RefusedStream<grpc::ServerWriteReactor<v1::ScanResponse>>(admission.status);
    }
    const MeteredGateway route = RouteFor(admission.caller);
    return ScanReactor::Start(route, UnsentBytes(route.memory, context), clock_, *request,
                              std::move(admission),
                              DeadlineOf(*context, *clock_, options_.default_timeout),
                              RequestTimer(metrics_, Method::kScan, clock_));
  }

  RawRequestReactor<v1::PipelineResponse>* OpenStream(StreamSource source) override {
    CallAdmission admission = gate_.AdmitStream<v1::PipelineRequest>(*source.context);
    PipelineSession::Options options = options_;
    options.caller = admission.caller;
    options.address = source.context->peer();
    return BatchReactor<PipelineSession>::Start(
        source, metrics_, std::move(admission), UnsentBytes(options_.memory.get(), source.context),
        [&](PipelineSession::Send send) {
          return std::make_shared<PipelineSession>(options, gateway_, clock_, std::move(send));
        });
  }

 private:
  MeteredGateway RouteFor(std::shared_ptr<auth::Caller> caller) const {
    return {gateway_, options_.memory.get(), std::move(caller)};
  }

  template <class Request, class Response>
  grpc::ServerUnaryReactor* Unary(Method method, grpc::CallbackServerContext* context,
                                  const Request* request, Response* response) {
    return Serve(method, context, request,
                 [this, context, response](std::vector<GatewayRequest> calls, const UnaryEnd& end) {
                   auto grant = AdmitWrite(options_.memory.get(), CommandBytesOf(calls.front()),
                                           [context] { return context->peer(); });
                   if (!grant.ok()) return end(grant.status());
                   RouteFor(end.caller)
                       .Submit(std::move(calls), std::make_shared<UnarySink<Response>>(
                                                     end, response, *std::move(grant)));
                 });
  }

  // Decodes a unary request and passes it to `submit`, which must finish the reactor.
  template <class Request, class Submit>
  grpc::ServerUnaryReactor* Serve(Method method, grpc::CallbackServerContext* context,
                                  const Request* request, Submit submit) {
    auto* const reactor = new MeteredCall(options_.memory.get(), context);
    CallAdmission admission = gate_.Admit<Request>(*context);
    const UnaryEnd end{reactor, RequestTimer(metrics_, method, clock_), std::move(admission.permit),
                       std::move(admission.caller)};
    if (admission.status.ok()) admission.status = Authorize(*request, end.permit);
    if (!admission.status.ok()) {
      end(admission.status);
      return reactor;
    }
    const MonoTime deadline = DeadlineOf(*context, *clock_, options_.default_timeout);
    auto calls = std::make_shared<std::vector<GatewayRequest>>(1);
    calls->front().deadline = deadline;
    const auto decode = [this, request, calls]() -> Status {
      KeyspaceNames names(gateway_);
      // The message is this call's own and nobody reads it again: its strings are moved out.
      Request& own = *const_cast<Request*>(request);
      RETURN_IF_ERROR(DecodeRequest(own, names, calls->front()));
      Request().Swap(&own);  // gRPC would keep its values until the end of the call.
      return absl::OkStatus();
    };
    DecodeOrRefresh(*gateway_, deadline, decode, [calls, end, submit](const Status& status) {
      status.ok() ? submit(std::move(*calls), end) : end(status);
    });
    return reactor;
  }

  const PipelineSession::Options options_;
  Gateway* const gateway_;
  const Clock* const clock_;
  RequestMetrics* const metrics_;
  const CallGate gate_;
};

}  // namespace

std::unique_ptr<v1::KV::CallbackService> MakeKvService(const PipelineSession::Options& options,
                                                       Gateway* gateway, const Clock* clock,
                                                       RequestMetrics* metrics,
                                                       RequestReader* reader, CallGate gate) {
  return std::make_unique<KvService>(options, gateway, clock, metrics, reader, std::move(gate));
}

}  // namespace flotilla
