#include "server/v1/grpc/scan_reactor.h"

#include <algorithm>
#include <utility>

#include "server/v1/codec/authorize.h"
#include "server/v1/grpc/rpc.h"
#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

// All pages have one deadline: giving way to others ends so long before it, or at half time.
constexpr Duration kUnpacedTimeMin = std::chrono::seconds(30);

}  // namespace

// Brings one page's answer; keeps the reactor alive meanwhile.
class ScanReactor::Page final : public AnswerSink {
 public:
  explicit Page(std::shared_ptr<ScanReactor> reactor) : reactor_(std::move(reactor)) {}
  void OnAnswers(std::vector<GatewayAnswer> answers) override {
    reactor_->OnPage(std::move(answers.front()));
  }

 private:
  const std::shared_ptr<ScanReactor> reactor_;
};

ScanReactor* ScanReactor::Start(MeteredGateway route, UnsentBytes unsent, const Clock* clock,
                                const v1::ScanRequest& request, CallAdmission admission,
                                MonoTime deadline, RequestTimer timer) {
  const std::shared_ptr<ScanReactor> reactor(
      new ScanReactor(std::move(route), std::move(unsent), clock, request, deadline, timer));
  reactor->self_ = reactor;
  reactor->admission_ = std::move(admission);
  reactor->AskForPage();
  return reactor.get();
}

ScanReactor::ScanReactor(MeteredGateway route, UnsentBytes unsent, const Clock* clock,
                         const v1::ScanRequest& request, MonoTime deadline, RequestTimer timer)
    : route_(std::move(route)),
      unsent_(std::move(unsent)),
      clock_(clock),
      request_(request),
      deadline_(deadline),
      paced_until_(deadline - std::max(kUnpacedTimeMin, (deadline - clock->Now()) / 2)),
      limited_(request.limit() != 0),
      rows_left_(request.limit()),
      timer_(timer) {}

void ScanReactor::AskForPage() {
  const auth::Permit permit = auth::PermitOf(admission_.caller);
  Status allowed = permit.CountRequest(/*may_borrow=*/!page_.continuation_token().empty());
  if (allowed.ok()) allowed = permit.CheckCurrent();
  if (allowed.ok()) allowed = CheckKeys(request_, permit);
  if (!allowed.ok()) return End(allowed);
  if (limited_) request_.set_limit(rows_left_);
  auto calls = std::make_shared<std::vector<GatewayRequest>>(1);
  calls->front().deadline = deadline_;
  const auto decode = [this, calls] {
    KeyspaceNames names(route_.gateway);
    return DecodeRequest(request_, names, calls->front());
  };
  DecodeOrRefresh(*route_.gateway, deadline_, decode, [self = self_, calls](const Status& status) {
    if (!status.ok()) {
      self->End(status);
      return;
    }
    kv::ScanRequest& range = std::get<ScanCall>(calls->front().call).request;
    if (self->clock_->Now() >= self->paced_until_) range.paced = false;
    self->scan_ = TokenOf(self->request_, range.keyspace);
    self->route_.Submit(std::move(*calls), std::make_shared<Page>(self));
  });
}

void ScanReactor::OnPage(GatewayAnswer answer) {
  if (!answer.status.ok()) {
    End(answer.status);
    return;
  }
  unsent_.Set(WeightOf(answer));
  page_.Clear();
  EncodeAnswer(answer, scan_, page_);
  rows_left_ -= std::min(rows_left_, static_cast<std::uint64_t>(page_.rows_size()));
  StartWrite(&page_);
}

void ScanReactor::OnWriteDone(bool ok) {
  page_.mutable_rows()->DeleteSubrange(0, page_.rows_size());
  unsent_.Set(0);
  if (!ok) {
    End(Error(Reason::kCancelled, "the client cancelled the request or disconnected"));
  } else if (page_.continuation_token().empty() || (limited_ && rows_left_ == 0)) {
    End(absl::OkStatus());
  } else {
    request_.set_continuation_token(page_.continuation_token());
    if (!page_.header().session().empty()) {
      request_.mutable_header()->set_session(page_.header().session());
    }
    AskForPage();
  }
}

void ScanReactor::End(const Status& status) {
  timer_.Done(status);
  admission_.Close();
  Finish(ToGrpc(auth::PermitOf(admission_.caller).Redact(status)));
}

}  // namespace flotilla
