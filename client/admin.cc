#include "client/admin.h"

#include <fmt/format.h>
#include <grpcpp/grpcpp.h>

#include <algorithm>
#include <latch>
#include <optional>
#include <set>

#include "client/errors.h"
#include "client/grpc_connector.h"
#include "client/internal/transport/endpoint_rotation.h"
#include "client/internal/transport/grpc_world.h"

namespace flotilla::client {
namespace {

// How long a node may be silent before it is asked for a sign of life: as long as a call may take,
// within these bounds.
constexpr Duration kWatchMin = std::chrono::seconds(1);
constexpr Duration kWatchMax = std::chrono::seconds(30);

gpr_timespec In(Duration timeout) { return ToGrpcDeadline(MonotonicNow() + timeout); }

Status ToStatus(const grpc::Status& status, const std::string& address, Duration timeout) {
  if (status.error_code() == grpc::StatusCode::DEADLINE_EXCEEDED &&
      status.error_details().empty()) {
    return Error(Reason::kDeadlineExceeded,
                 fmt::format("{} did not respond within {:g} s", address, InSeconds(timeout)));
  }
  return FromGrpc(static_cast<int>(status.error_code()), status.error_message(),
                  status.error_details(), address);
}

bool IsChange(std::string_view request) {
  constexpr std::string_view kReads[] = {"Aggregate", "Get",  "History", "List",
                                         "Locate",    "Read", "Watch"};
  return std::ranges::none_of(kReads,
                              [&](std::string_view read) { return request.starts_with(read); });
}

// The request has gone to a connection, and perhaps over it: only then is there a peer's address,
// such as ipv4:127.0.0.1:7101.
bool HasLeft(const grpc::ClientContext& context) {
  const std::string peer = context.peer();
  return peer.starts_with("ipv4:") || peer.starts_with("ipv6:") || peer.starts_with("unix:");
}

}  // namespace

Admin::Admin(std::vector<std::string> endpoints, Duration timeout)
    : Admin(std::move(endpoints), timeout, nullptr) {}

Admin::Admin(std::vector<std::string> endpoints, Duration timeout, std::shared_ptr<Tls> tls,
             std::shared_ptr<Login> login)
    : endpoints_(std::move(endpoints)),
      timeout_(timeout),
      tls_(std::move(tls)),
      login_(std::move(login)) {
  if (login_) login_->AddEndpoints(endpoints_);
}

Admin::~Admin() = default;

std::shared_ptr<grpc::Channel> Admin::ChannelTo(const std::string& address, Duration watch) const {
  return NewChannel(address, watch, tls_.get(), login_.get());
}

bool Admin::RefusedToken(const grpc::Status& status) const {
  if (!login_ || status.error_code() != grpc::StatusCode::UNAUTHENTICATED) return false;
  login_->DiscardToken();
  return true;
}

Admin::Stubs& Admin::StubsFor(const std::string& address) {
  std::lock_guard lock(mutex_);
  std::list<Stubs>& all = stubs_[address];
  // A channel keeps its first certificate, with which it may be unable to connect again.
  if (tls_) tls_->Reload().IgnoreError();
  if (all.empty() || (tls_ && all.back().material != tls_->material())) {
    Stubs& stubs = all.emplace_back();
    if (tls_) stubs.material = tls_->material();
    const auto channel = ChannelTo(address, std::clamp(timeout_, kWatchMin, kWatchMax));
    stubs.auth = std::make_unique<v1::Auth::Stub>(channel);
    stubs.cluster = std::make_unique<v1::Cluster::Stub>(channel);
    stubs.directory = std::make_unique<v1::Directory::Stub>(channel);
    stubs.kv = std::make_unique<v1::KV::Stub>(channel);
    stubs.transactions = std::make_unique<v1::Transactions::Stub>(channel);
    stubs.channel = channel;
  }
  return all.back();
}

std::vector<StatusOr<v1::StatusResponse>> Admin::StatusOf(
    const std::vector<std::string>& addresses) {
  struct Question {
    grpc::ClientContext context;
    v1::StatusRequest request;
    v1::StatusResponse response;
    grpc::Status status;
  };
  std::vector<Question> questions(addresses.size());
  std::latch answered(static_cast<std::ptrdiff_t>(addresses.size()));
  for (std::size_t i = 0; i < addresses.size(); ++i) {
    Question& question = questions[i];
    question.context.set_deadline(In(timeout_));
    StubFor<v1::Cluster::Stub>(addresses[i])
        .async()
        ->Status(&question.context, &question.request, &question.response,
                 [&question, &answered](grpc::Status status) {
                   question.status = std::move(status);
                   answered.count_down();
                 });
  }
  answered.wait();
  std::vector<StatusOr<v1::StatusResponse>> results;
  for (std::size_t i = 0; i < addresses.size(); ++i) {
    if (questions[i].status.ok()) {
      results.emplace_back(std::move(questions[i].response));
    } else {
      RefusedToken(questions[i].status);
      results.emplace_back(ToStatus(questions[i].status, addresses[i], timeout_));
    }
  }
  return results;
}

bool Admin::Connects(const std::string& address) {
  return AwaitConnection(*StubsFor(address).channel, MonotonicNow() + timeout_, {});
}

Status Admin::Each(
    const std::string& request,
    const std::function<grpc::Status(const std::string&, grpc::ClientContext&)>& attempt) {
  std::string errors;
  Status referred;
  bool perhaps = false;  // it is made, but nobody has said so
  const auto in_doubt = [&] {
    return Error(Reason::kOutcomeUnknown,
                 fmt::format("the change may or may not have been made ({})", errors),
                 {{std::string(kRequestMetadata), request}});
  };
  // Set by the attempt that decides the call.
  std::optional<Status> result;
  std::set<std::string> untried(endpoints_.begin(), endpoints_.end());
  const auto try_one = [&](const std::string& endpoint, MonoTime) {
    untried.erase(endpoint);
    if (!Connects(endpoint)) {
      errors += fmt::format("{}no connection to {} within {:g} s", errors.empty() ? "" : "; ",
                            endpoint, InSeconds(timeout_));
      return Error(Reason::kUnreachable, errors);
    }
    std::optional<grpc::ClientContext> context;
    const auto send = [&] {
      context.emplace().set_deadline(In(timeout_));
      return attempt(endpoint, *context);
    };
    grpc::Status status = send();
    // For SetPassword, the error may be about the current password, and a retry would count twice.
    if (RefusedToken(status) && request != "SetPasswordRequest") status = send();
    if (status.ok()) return result.emplace();
    Status error = ToStatus(status, endpoint, timeout_);
    // The next one is asked when this endpoint itself cannot be reached (a server's own error has
    // details) or refers to others. It may even have got the request: the changes bear repeating,
    // but the next refusal may then be of what the first attempt did.
    const Reason reason = ReasonOf(error);
    const bool refers = reason == Reason::kNodeStopping || reason == Reason::kNotReady ||
                        reason == Reason::kNotLeader;
    const bool reached = reason != Reason::kUnreachable || !status.error_details().empty();
    const bool late = reason == Reason::kDeadlineExceeded && status.error_details().empty();
    const bool broke_off = reason == Reason::kInternal || reason == Reason::kCancelled;
    if (IsChange(request) && (late || broke_off || (!reached && HasLeft(*context)))) perhaps = true;
    errors += (errors.empty() ? "" : "; ") + std::string(MessageOf(error));
    if (reached && !refers) {
      result = error;
      if (reason == Reason::kOutcomeUnknown) {
        result = Error(reason, MessageOf(error), {{std::string(kRequestMetadata), request}});
      }
      if (perhaps) result = in_doubt();
    }
    if (reached) referred = error;
    return error;
  };
  if (!endpoints_.empty()) {
    const ClientOptions options{.endpoints = endpoints_};
    EndpointRotation(options, std::make_shared<GrpcWorld>(options),
                     EndpointRotation::Nodes::kConfigured)
        .Run({.may_retry = [&](const Status&) { return !result && !untried.empty(); }}, try_one)
        .IgnoreError();
  }
  if (result) return *result;
  if (perhaps) return in_doubt();
  return referred.ok() ? Error(Reason::kUnreachable, errors) : referred;
}

Status Admin::WatchJobs(const v1::WatchJobsRequest& request,
                        const std::function<bool(const v1::WatchJobsResponse&)>& news) {
  return Each(std::string(request.GetDescriptor()->name()), [&](const std::string& endpoint,
                                                                grpc::ClientContext& bounded) {
    (void)bounded;  // a job may take longer
    grpc::ClientContext context;
    const auto reader = StubFor<v1::Directory::Stub>(endpoint).WatchJobs(&context, request);
    v1::WatchJobsResponse message;
    while (reader->Read(&message)) {
      if (news(message)) continue;
      context.TryCancel();
      reader->Finish();
      return grpc::Status::OK;
    }
    return reader->Finish();
  });
}

StatusOr<v1::ListNodesResponse> Admin::ListNodes() {
  return AnyEndpoint(&v1::Cluster::Stub::ListNodes, v1::ListNodesRequest());
}

StatusOr<v1::AddReplicaResponse> Admin::AddReplica(const v1::AddReplicaRequest& request) {
  return AnyEndpoint(&v1::Cluster::Stub::AddReplica, request);
}

StatusOr<v1::RemoveReplicaResponse> Admin::RemoveReplica(const v1::RemoveReplicaRequest& request) {
  return AnyEndpoint(&v1::Cluster::Stub::RemoveReplica, request);
}

StatusOr<v1::PromoteReplicaResponse> Admin::PromoteReplica(
    const v1::PromoteReplicaRequest& request) {
  return AnyEndpoint(&v1::Cluster::Stub::PromoteReplica, request);
}

StatusOr<v1::TransferLeadershipResponse> Admin::TransferLeadership(
    const v1::TransferLeadershipRequest& request) {
  return AnyEndpoint(&v1::Cluster::Stub::TransferLeadership, request);
}

StatusOr<v1::TriggerSnapshotResponse> Admin::TriggerSnapshot(
    const v1::TriggerSnapshotRequest& request) {
  return AnyEndpoint(&v1::Cluster::Stub::TriggerSnapshot, request);
}

StatusOr<v1::DrainNodeResponse> Admin::DrainNode(const v1::DrainNodeRequest& request) {
  return AnyEndpoint(&v1::Cluster::Stub::DrainNode, request);
}

StatusOr<v1::DecommissionNodeResponse> Admin::DecommissionNode(
    const v1::DecommissionNodeRequest& request) {
  return AnyEndpoint(&v1::Cluster::Stub::DecommissionNode, request);
}

template <class Stub, class Request, class Response>
StatusOr<Response> Admin::At(const std::string& address,
                             grpc::Status (Stub::*method)(grpc::ClientContext*, const Request&,
                                                          Response*),
                             const Request& request) {
  grpc::ClientContext context;
  context.set_deadline(In(timeout_));
  Response response;
  const grpc::Status status = (StubFor<Stub>(address).*method)(&context, request, &response);
  RefusedToken(status);
  if (!status.ok()) return ToStatus(status, address, timeout_);
  return response;
}

StatusOr<v1::ListTransactionsResponse> Admin::ListTransactions(const std::string& address) {
  return At(address, &v1::Transactions::Stub::List, v1::ListTransactionsRequest());
}

StatusOr<v1::ListLocksResponse> Admin::ListLocks(const std::string& address) {
  return At(address, &v1::Transactions::Stub::ListLocks, v1::ListLocksRequest());
}

StatusOr<v1::ListDeadlocksResponse> Admin::ListDeadlocks(const std::string& address) {
  return At(address, &v1::Transactions::Stub::ListDeadlocks, v1::ListDeadlocksRequest());
}

Status Admin::AbortTransaction(const std::string& address, std::uint64_t transaction_id) {
  v1::AbortTransactionRequest request;
  request.set_transaction_id(transaction_id);
  return At(address, &v1::Transactions::Stub::Abort, request).status();
}

StatusOr<v1::VacuumStatusResponse> Admin::VacuumStatus(const std::string& address) {
  return At(address, &v1::Cluster::Stub::VacuumStatus, v1::VacuumStatusRequest());
}

StatusOr<v1::VacuumRunResponse> Admin::VacuumRun(const std::string& address,
                                                 std::uint64_t group_id) {
  v1::VacuumRunRequest request;
  request.set_group_id(group_id);
  return At(address, &v1::Cluster::Stub::VacuumRun, request);
}

StatusOr<v1::HistoryResponse> Admin::History(const v1::HistoryRequest& request) {
  return AnyEndpoint(&v1::KV::Stub::History, request);
}

StatusOr<v1::AggregateResponse> Admin::Aggregate(const v1::AggregateRequest& request) {
  return AnyEndpoint(&v1::KV::Stub::Aggregate, request);
}

}  // namespace flotilla::client
