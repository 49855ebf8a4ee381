#include "cmd/kvctl/transfer/etcd_source.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <utility>

#include "base/address.h"
#include "base/check.h"
#include "base/system_authorities.h"
#include "base/text_input.h"
#include "cmd/kvctl/transfer/etcd_scan.h"

namespace flotilla::kvctl {
namespace {

// etcd closes a connection that pings more often than every 5 s.
constexpr Duration kEtcdPingAfter = std::chrono::seconds(10);
// An endpoint that is slower is checked when the import fails over to it.
constexpr Duration kEtcdEndpointCheckTime = std::chrono::seconds(2);
constexpr char kEtcdErrorContext[] = "reading etcd";

StatusOr<std::string> SystemAuthorities() {
  if (const char* const path = std::getenv("SSL_CERT_FILE")) return path;
  if (const char* const path = SystemAuthoritiesFile()) return path;
  return Error(Reason::kBadRequest, "this system has no trusted authorities: pass --etcd-cacert");
}

Status FromEtcdStatus(const grpc::Status& status, const std::string& address) {
  // etcd's codes are ambiguous, so its clients match the texts.
  static constexpr std::pair<const char*, Reason> kReasons[] = {
      {"has been compacted", Reason::kTimestampTooOld},
      {"permission denied", Reason::kPermissionDenied},
      {"authentication failed", Reason::kUnauthenticated},
      {"invalid auth token", Reason::kUnauthenticated},
      {"user name is empty", Reason::kUnauthenticated},
      {"revision of auth store is old", Reason::kUnauthenticated},
      {"revision in header is old", Reason::kUnauthenticated},
      {"not supported for learner", Reason::kNotReady},
      {"no leader", Reason::kNoQuorum}};
  for (const auto& [text, reason] : kReasons) {
    if (!status.error_message().contains(text)) continue;
    return Error(reason, fmt::format("{}: {}", address, status.error_message()));
  }
  if (status.error_code() == grpc::StatusCode::UNIMPLEMENTED) {
    return Error(Reason::kUnimplemented, address + " does not serve the etcd v3 API");
  }
  return client::ExplainGrpcStatus(status, address);
}

Status CallEtcdOnce(const EtcdEndpoint& endpoint, MonoTime deadline, grpc::ClientContext& context,
                    const std::string& method, const google::protobuf::Message& request,
                    google::protobuf::Message& response) {
  context.set_deadline(client::ToGrpcDeadline(deadline));
  const grpc::Status status = client::CallUnary(endpoint.channel, context,
                                                {"/etcdserverpb." + method, &request, &response});
  return FromEtcdStatus(status, endpoint.address);
}

}  // namespace

bool IsEtcdError(const Status& status) { return MessageOf(status).starts_with(kEtcdErrorContext); }

StatusOr<std::unique_ptr<EtcdSource>> EtcdSource::Open(const Options& options) {
  client::ClientOptions connection;
  TlsFiles files = options.tls;
  bool secure = !files.ca.empty() || !files.cert.empty();
  bool plaintext = false;
  for (const std::string& given : SplitAddressList(options.endpoints)) {
    const bool https = ToLowerAscii(given).starts_with("https://");
    secure |= https;
    plaintext |= ToLowerAscii(given).starts_with("http://");
    const auto address = ParseAddress(https ? given.substr(given.find("//") + 2) : given);
    if (!address.ok()) return Annotate(address.status(), "--from-etcd");
    connection.endpoints.push_back(*address);
  }
  if (connection.endpoints.empty()) {
    return Error(Reason::kBadRequest, "--from-etcd is empty: give etcd's endpoints as HOST:PORT");
  }
  if (secure && plaintext) {
    return Error(Reason::kBadRequest,
                 "an http:// endpoint cannot be used with https://, --etcd-cacert or --etcd-cert");
  }
  if (secure) {
    if (files.ca.empty()) {
      ASSIGN_OR_RETURN(files.ca, SystemAuthorities());
    }
    ASSIGN_OR_RETURN(connection.tls, Tls::Open(std::move(files)));
  }
  return std::unique_ptr<EtcdSource>(new EtcdSource(std::move(connection), options));
}

EtcdSource::EtcdSource(client::ClientOptions connection, Options options)
    : options_(std::move(options)),
      world_(std::make_shared<client::GrpcWorld>(connection, kEtcdPingAfter)),
      endpoints_(std::move(connection), world_, client::EndpointRotation::Nodes::kConfigured) {}

template <class Response>
StatusOr<Response> EtcdSource::Call(const std::string& method,
                                    const google::protobuf::Message& request) {
  Response response;
  RETURN_IF_ERROR(Run([&](const EtcdEndpoint& endpoint, MonoTime deadline) {
    grpc::ClientContext context;
    AddMetadata(context);
    RETURN_IF_ERROR(CallEtcdOnce(endpoint, deadline, context, method, request, response));
    return CheckCluster(response.header(), endpoint);
  }));
  return response;
}

Status EtcdSource::Run(const Try& attempt) {
  const bool contacted = cluster_id_ != 0;
  const std::vector<std::string>& addresses = endpoints_.options().endpoints;
  const Duration total = options_.timeout * std::ssize(addresses);
  const auto logged_in = [&](const std::string& address, MonoTime deadline) {
    const auto index = std::ranges::find(addresses, address) - addresses.begin();
    const EtcdEndpoint endpoint{static_cast<std::size_t>(index), address,
                                world_->ChannelTo(address)};
    latest_endpoint_ = endpoint.index;
    if (options_.user.empty()) return attempt(endpoint, deadline);
    if (contacted) {
      Status status = attempt(endpoint, deadline);
      if (ReasonOf(status) != Reason::kUnauthenticated) return status;
    }
    RETURN_IF_ERROR(LogIn(endpoint, deadline));
    return attempt(endpoint, deadline);
  };
  const Status status = endpoints_.RunConnected({.deadline = client::MonotonicNow() + total,
                                                 .attempt_timeout = options_.timeout,
                                                 .attempt_timeout_max = options_.timeout,
                                                 .wait_for_ready = contacted},
                                                logged_in);
  return status.ok() ? status : Annotate(status, kEtcdErrorContext);
}

Status EtcdSource::LogIn(const EtcdEndpoint& endpoint, MonoTime deadline) {
  etcdserverpb::AuthenticateRequest request;
  request.set_name(options_.user);
  request.set_password(options_.password);
  etcdserverpb::AuthenticateResponse response;
  grpc::ClientContext context;
  Status status = CallEtcdOnce(endpoint, deadline, context, "Auth/Authenticate", request, response);
  if (!status.ok() && !MessageOf(status).ends_with("authentication is not enabled")) return status;
  const MutexLock lock(mutex_);
  token_ = response.token();
  return absl::OkStatus();
}

void EtcdSource::AddMetadata(grpc::ClientContext& context) {
  // A member without a leader then fails the call, instead of letting it wait.
  context.AddMetadata("hasleader", "true");
  const MutexLock lock(mutex_);
  if (!token_.empty()) context.AddMetadata("token", token_);
}

Status EtcdSource::CheckCluster(const etcdserverpb::ResponseHeader& header,
                                const EtcdEndpoint& endpoint) {
  std::uint64_t known = 0;
  const std::uint64_t id = header.cluster_id();
  if (id == 0 || cluster_id_.compare_exchange_strong(known, id) || known == id) {
    return absl::OkStatus();
  }
  return Error(Reason::kWrongCluster,
               fmt::format("{} belongs to cluster {:x}, but the import began with cluster {:x}",
                           endpoint.address, id, known));
}

Status EtcdSource::CheckEndpoints() {
  const std::vector<std::string>& addresses = endpoints_.options().endpoints;
  if (addresses.size() == 1) return absl::OkStatus();
  etcdserverpb::RangeRequest request;
  request.set_key(kEtcdUnbounded);
  request.set_serializable(true);
  request.set_count_only(true);
  for (std::size_t index = 0; index < addresses.size(); ++index) {
    const EtcdEndpoint endpoint{index, addresses[index], world_->ChannelTo(addresses[index])};
    const MonoTime deadline = client::MonotonicNow() + kEtcdEndpointCheckTime;
    if (!options_.user.empty() && !LogIn(endpoint, deadline).ok()) continue;
    grpc::ClientContext context;
    AddMetadata(context);
    etcdserverpb::RangeResponse response;
    if (!CallEtcdOnce(endpoint, deadline, context, "KV/Range", request, response).ok()) continue;
    const Status same = CheckCluster(response.header(), endpoint);
    if (!same.ok()) return Annotate(same, kEtcdErrorContext);
  }
  return absl::OkStatus();
}

StatusOr<std::int64_t> EtcdSource::Revision() {
  etcdserverpb::RangeRequest request;
  request.set_key(kEtcdUnbounded);
  request.set_count_only(true);
  ASSIGN_OR_RETURN(const auto response, Range(request));
  return response.header().revision();
}

StatusOr<etcdserverpb::RangeResponse> EtcdSource::Range(const etcdserverpb::RangeRequest& request) {
  return Call<etcdserverpb::RangeResponse>("KV/Range", request);
}

Status EtcdSource::Scan(std::int64_t revision, const Visitor& visit) {
  return ScanEtcd(*this, revision, visit);
}

StatusOr<std::optional<mvccpb::KeyValue>> EtcdSource::Get(const std::string& key,
                                                          std::int64_t revision) {
  etcdserverpb::RangeRequest request;
  request.set_key(key);
  request.set_revision(revision);
  ASSIGN_OR_RETURN(etcdserverpb::RangeResponse found, Range(request));
  if (found.kvs().empty()) return std::nullopt;
  return std::move(*found.mutable_kvs(0));
}

StatusOr<std::vector<std::int64_t>> EtcdSource::LeaseIds() {
  const etcdserverpb::LeaseLeasesRequest request;
  ASSIGN_OR_RETURN(const auto response,
                   Call<etcdserverpb::LeaseLeasesResponse>("Lease/LeaseLeases", request));
  std::vector<std::int64_t> ids;
  for (const auto& lease : response.leases()) ids.push_back(lease.id());
  std::sort(ids.begin(), ids.end());
  return ids;
}

StatusOr<std::chrono::seconds> EtcdSource::GrantedTtl(std::int64_t lease) {
  etcdserverpb::LeaseTimeToLiveRequest request;
  request.set_id(lease);
  ASSIGN_OR_RETURN(const auto response,
                   Call<etcdserverpb::LeaseTimeToLiveResponse>("Lease/LeaseTimeToLive", request));
  return std::chrono::seconds(response.grantedttl());
}

}  // namespace flotilla::kvctl
