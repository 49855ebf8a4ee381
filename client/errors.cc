#include "client/errors.h"

#include <fmt/format.h>

#include "flotilla/internal/error_info.pb.h"
#include "google/rpc/status.pb.h"

namespace flotilla::client {
namespace {

constexpr std::string_view kDomain = "flotilla";
constexpr std::string_view kErrorInfoType = "/google.rpc.ErrorInfo";
constexpr std::string_view kLoginFailure = "the login failed with ";

Reason ReasonOfCode(int code) {
  switch (static_cast<absl::StatusCode>(code)) {
    case absl::StatusCode::kUnavailable:
      return Reason::kUnreachable;
    case absl::StatusCode::kCancelled:
      return Reason::kCancelled;
    case absl::StatusCode::kDeadlineExceeded:
      return Reason::kDeadlineExceeded;
    case absl::StatusCode::kUnimplemented:
      return Reason::kUnimplemented;
    case absl::StatusCode::kResourceExhausted:
      return Reason::kOverloaded;
    case absl::StatusCode::kUnauthenticated:
      return Reason::kUnauthenticated;
    default:
      return Reason::kInternal;
  }
}

// gRPC's "failed to connect to all addresses; last error: UNKNOWN: ipv4:127.0.0.1:7101: Failed to
// connect to remote host: Connection refused" has the system's error at its end.
std::string_view SystemError(std::string_view message) {
  const auto colon = message.rfind(": ");
  return colon == std::string_view::npos ? message : message.substr(colon + 2);
}

}  // namespace

Status FromWire(const google::rpc::Status& error) {
  for (const auto& detail : error.details()) {
    ::flotilla::internal::ErrorInfo info;
    if (!detail.type_url().ends_with(kErrorInfoType)) continue;
    if (!info.ParseFromString(detail.value())) continue;
    if (info.domain() != kDomain) continue;
    const auto reason = ReasonFromName(info.reason());
    if (!reason) continue;  // a newer server's: the code still says enough
    ErrorMetadata metadata(info.metadata().begin(), info.metadata().end());
    metadata.erase("retry");  // follows from the reason
    return Error(*reason, error.message(), metadata);
  }
  return Error(ReasonOfCode(error.code()), error.message());
}

Status FromGrpc(int code, const std::string& message, const std::string& details,
                std::string_view address) {
  google::rpc::Status wire;
  if (!details.empty() && wire.ParseFromString(details) && wire.details_size() > 0) {
    return FromWire(wire);
  }
  if (const std::size_t at = message.find(kLoginFailure); at != std::string::npos) {
    const std::string rest = message.substr(at + kLoginFailure.size());
    const std::size_t colon = rest.find(": ");
    const std::optional<Reason> cause = ReasonFromName(rest.substr(0, colon));
    if (cause && colon != std::string::npos) return Error(*cause, rest.substr(colon + 2));
  }
  const Reason reason = ReasonOfCode(code);
  // OpenSSL's words for a plaintext response to a TLS handshake.
  if (reason == Reason::kUnreachable && message.find("wrong version number") != std::string::npos) {
    return Error(reason, fmt::format("no connection to {}: the node does not use TLS", address));
  }
  if (reason == Reason::kUnreachable && message.find("http1.x server") != std::string::npos) {
    return Error(reason, fmt::format("no connection to {}: that is an HTTP port; use the address "
                                     "of the node's --listen",
                                     address));
  }
  // The words of Go's gRPC server.
  if (reason == Reason::kUnimplemented && message.starts_with("unknown service flotilla.")) {
    return Error(reason, fmt::format("{} is not a Flotilla node, and may be etcd; use the address "
                                     "of a node's --listen",
                                     address));
  }
  if (reason == Reason::kUnimplemented && message.empty()) {
    return Error(reason, fmt::format("{} does not know this request: it may run an older release",
                                     address));
  }
  if (reason == Reason::kUnreachable) {
    return Error(reason, fmt::format("no connection to {}: {}", address, SystemError(message)));
  }
  return Error(reason, fmt::format("{}: {}", address, message));
}

std::string DescribeLoginFailure(const Status& error) {
  return fmt::format("{}{}: {}", kLoginFailure, InfoOf(ReasonOf(error)).name, MessageOf(error));
}

bool IsAccessRefusal(const Status& error) {
  const Reason reason = ReasonOf(error);
  return reason == Reason::kUnauthenticated || reason == Reason::kPermissionDenied;
}

void ToWire(const Status& status, google::rpc::Status* error) {
  const ReasonInfo& reason = InfoOf(ReasonOf(status));
  ::flotilla::internal::ErrorInfo info;
  info.set_reason(std::string(reason.name));
  info.set_domain(std::string(kDomain));
  for (const auto& [key, value] : MetadataOf(status)) (*info.mutable_metadata())[key] = value;
  (*info.mutable_metadata())["retry"] = std::string(RetryName(reason.retry));
  error->set_code(static_cast<int>(reason.code));
  error->set_message(std::string(MessageOf(status)));
  auto* const detail = error->add_details();
  detail->set_type_url(fmt::format("type.googleapis.com{}", kErrorInfoType));
  detail->set_value(info.SerializeAsString());
}

}  // namespace flotilla::client
