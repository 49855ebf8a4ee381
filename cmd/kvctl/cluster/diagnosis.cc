#include "cmd/kvctl/cluster/diagnosis.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <grpcpp/channel.h>

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "client/errors.h"
#include "flotilla/v1/diagnostics.grpc.pb.h"

namespace flotilla::kvctl {
namespace {

// The node itself waits 2 s for its peers.
constexpr Duration kDiagnosisTimeoutMin = std::chrono::seconds(4);

template <class Request, class Response>
StatusOr<Response> CallDiagnostics(
    Session& session, const std::string& address,
    grpc::Status (v1::Diagnostics::Stub::*method)(grpc::ClientContext*, const Request&, Response*),
    const Request& request) {
  ASSIGN_OR_RETURN(const client::Admin* const admin, session.Admin());
  ASSIGN_OR_RETURN(Duration timeout, session.Timeout());
  timeout = std::max(timeout, kDiagnosisTimeoutMin);
  v1::Diagnostics::Stub stub(admin->ChannelTo(address, timeout));
  Response response;
  const auto call = [&] {
    grpc::ClientContext context;
    context.set_deadline(gpr_time_add(gpr_now(GPR_CLOCK_MONOTONIC),
                                      gpr_time_from_nanos(timeout.count(), GPR_TIMESPAN)));
    return (stub.*method)(&context, request, &response);
  };
  grpc::Status status = call();
  if (admin->RefusedToken(status)) status = call();
  if (status.ok()) return response;
  if (status.error_code() == grpc::StatusCode::UNIMPLEMENTED && status.error_message().empty()) {
    return Error(
        Reason::kVersionMismatch,
        fmt::format("{} runs a release before 0.9.0: upgrade it, or use `kvctl status`", address));
  }
  if (status.error_code() == grpc::StatusCode::DEADLINE_EXCEEDED) {
    return Error(Reason::kUnreachable,
                 fmt::format("{} did not respond within {:g} s", address, InSeconds(timeout)));
  }
  return client::FromGrpc(status.error_code(), status.error_message(), status.error_details(),
                          address);
}

std::ptrdiff_t ReachedMembers(const v1::DiagnoseResponse& diagnosis) {
  return std::ranges::count_if(diagnosis.snapshot().members(), [](const v1::MemberSnapshot& one) {
    return one.has_report() || one.older_release();
  });
}

}  // namespace

StatusOr<v1::DiagnoseResponse> FetchDiagnosis(Session& session,
                                              const std::vector<std::string>& addresses,
                                              const v1::DiagnoseRequest& request) {
  RETURN_IF_ERROR(session.Admin().status());  // checks the endpoints
  std::optional<v1::DiagnoseResponse> best;
  std::vector<std::string> unreachable;
  Status refusal;
  for (const std::string& endpoint : addresses) {
    auto diagnosis = CallDiagnostics(session, endpoint, &v1::Diagnostics::Stub::Diagnose, request);
    if (diagnosis.ok()) {
      if (2 * ReachedMembers(*diagnosis) > diagnosis->snapshot().members_size()) return diagnosis;
      if (!best || ReachedMembers(*diagnosis) > ReachedMembers(*best)) best = *std::move(diagnosis);
    } else if (client::IsAccessRefusal(diagnosis.status())) {
      return diagnosis;
    } else if (ReasonOf(diagnosis.status()) == Reason::kUnreachable) {
      unreachable.emplace_back(MessageOf(diagnosis.status()));
    } else {
      refusal = diagnosis.status();
    }
  }
  if (best) return *std::move(best);
  RETURN_IF_ERROR(refusal);
  return Error(Reason::kUnreachable, fmt::format("{}", fmt::join(unreachable, "; ")));
}

StatusOr<v1::DescribeNodeResponse> FetchNodeDescription(Session& session,
                                                        const std::string& address) {
  return CallDiagnostics(session, address, &v1::Diagnostics::Stub::DescribeNode,
                         v1::DescribeNodeRequest());
}

}  // namespace flotilla::kvctl
