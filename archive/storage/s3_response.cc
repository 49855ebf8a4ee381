#include "archive/storage/s3_response.h"

#include <absl/strings/str_replace.h>
#include <fmt/format.h>

#include <chrono>
#include <pugixml.hpp>

#include "archive/storage/names.h"
#include "base/timestamp.h"
#include "base/units.h"

namespace flotilla::storage {
namespace {

constexpr std::chrono::seconds kRetryPeriod(20);
// A refused connection or an unknown host is more often a mistake than an outage.
constexpr std::chrono::seconds kUnreachableRetryPeriod(5);

struct Diagnosis {
  std::string advice;
  Duration retry_period{};
  Reason reason = Reason::kDestinationUnavailable;
};

// A server may quote the request in its error.
std::string Redacted(const std::string& text, const archive::S3Credentials& credentials) {
  return Printable(absl::StrReplaceAll(text, {{credentials.access_key_id, "[redacted]"},
                                              {credentials.secret_access_key, "[redacted]"},
                                              {credentials.session_token, "[redacted]"}}));
}

Diagnosis DiagnoseTransport(CURLcode result) {
  switch (result) {
    case CURLE_COULDNT_CONNECT:
    case CURLE_COULDNT_RESOLVE_HOST:
    case CURLE_COULDNT_RESOLVE_PROXY:
      return {"check the endpoint, and that the server is running", kUnreachableRetryPeriod};
    case CURLE_SSL_CONNECT_ERROR:
      return {"check that the endpoint speaks TLS", kUnreachableRetryPeriod};
    case CURLE_PEER_FAILED_VERIFICATION:
      return {"check the endpoint's host name, or set AWS_CA_BUNDLE to its CA certificate"};
    case CURLE_SSL_CACERT_BADFILE:
      return {"set AWS_CA_BUNDLE to a readable PEM file, or install the system's CA certificates"};
    case CURLE_OPERATION_TIMEDOUT:
    case CURLE_SEND_ERROR:
    case CURLE_RECV_ERROR:
    case CURLE_GOT_NOTHING:
    case CURLE_PARTIAL_FILE:
    case CURLE_SEND_FAIL_REWIND:
      return {"check the server and the network", kRetryPeriod};
    default:
      return {"check that the endpoint is an S3 server"};
  }
}

// `region` is the bucket's region if the server has named another than the request's.
Diagnosis DiagnoseServer(long status, std::string_view code, std::string_view region) {
  if (status == 507 || code.contains("QuotaExceeded") || code == "XMinioStorageFull" ||
      code == "InsufficientCapacity") {
    return {"free some space or raise the bucket's quota", {}, Reason::kDestinationFull};
  }
  if ((status >= 500 && status != 501) || status == 429 || status == 408 || code == "SlowDown" ||
      code == "RequestTimeout" || code == "OperationAborted" || code == "IncompleteBody" ||
      code == "BadDigest") {
    return {"the server is overloaded or failing; check it and try again", kRetryPeriod};
  }
  if (code == "NoSuchBucket") return {"create the bucket, or correct its name"};
  if (code == "RequestTimeTooSkewed") {
    return {"this machine's clock differs too much from the server's; synchronize the clocks"};
  }
  if (!region.empty()) {
    return {
        fmt::format("the bucket is in the region {0}; use region={0} in the URL, and that "
                    "region's endpoint if you set one",
                    region)};
  }
  if (status / 100 == 3) {
    return {"redirects are not followed; use the bucket's own region and endpoint in the URL"};
  }
  if (code == "InvalidAccessKeyId") return {"check the access key id and the endpoint"};
  if (code == "SignatureDoesNotMatch") return {"check the secret access key"};
  if (code == "ExpiredToken" || code == "InvalidToken") return {"renew the session token"};
  if (code == "InvalidObjectState") return {"restore the object from its archive storage class"};
  if (status == 401 || status == 403) {
    return {
        "check that the credentials allow s3:GetObject, s3:PutObject, s3:DeleteObject and "
        "s3:ListBucket"};
  }
  return {"check the region, and that the endpoint is an S3 server"};
}

}  // namespace

S3Outcome InterpretResponse(const HttpResponse& response, const HttpSession& session,
                            const archive::S3Credentials& credentials, std::string_view action,
                            std::string_view where) {
  if (response.result == CURLE_ABORTED_BY_CALLBACK) return {StoreCancelled(where)};
  if (response.result == CURLE_FILESIZE_EXCEEDED) return {ObjectTooLarge(where)};
  if (response.result == CURLE_OK && response.status / 100 == 2) return {};

  std::string cause;
  Diagnosis diagnosis;
  // A server that refuses an upload may close the connection before the client has sent it all.
  if (response.result != CURLE_OK && response.status < 300) {
    cause = Redacted(response.error, credentials);
    diagnosis = DiagnoseTransport(response.result);
  } else {
    pugi::xml_document document;
    document.load_buffer(response.body.data(), response.body.size());
    const pugi::xml_node error = document.child("Error");
    const std::string code = error.child_value("Code");
    if (response.status == 404 && code == "NoSuchKey") return {ObjectNotFound(where)};
    std::string region = response.bucket_region;
    if (region.empty()) region = error.child_value("Region");
    if (region == session.region) region.clear();
    diagnosis = DiagnoseServer(response.status, code, Redacted(region, credentials));
    if (response.result != CURLE_OK && code.empty() && response.status != 507) {
      diagnosis.retry_period = DiagnoseTransport(response.result).retry_period;
    }
    cause = fmt::format("HTTP {}", response.status);
    if (!code.empty()) cause += " " + Redacted(code, credentials);
    if (const std::string message = error.child_value("Message"); !message.empty()) {
      cause += fmt::format(" ({})", Redacted(message, credentials));
    }
  }
  return {Error(diagnosis.reason,
                fmt::format("cannot {} {}: {}; {}", action, where, cause, diagnosis.advice)),
          diagnosis.retry_period};
}

StatusOr<ListPage> ParseListPage(std::string_view body, std::string_view where) {
  pugi::xml_document document;
  const bool parsed = document.load_buffer(body.data(), body.size());
  const pugi::xml_node result = document.child("ListBucketResult");
  const bool truncated = result.child("IsTruncated").text().as_bool();
  ListPage page;
  // The token is never encoded.
  if (truncated) page.continuation_token = result.child_value("NextContinuationToken");
  if (!parsed || result.empty() || (truncated && page.continuation_token.empty())) {
    return Error(Reason::kDestinationUnavailable,
                 fmt::format("cannot list {}: the response is not a ListObjectsV2 result; check "
                             "that the endpoint is an S3 server",
                             where));
  }
  // Some servers ignore encoding-type.
  const bool encoded = std::string_view(result.child_value("EncodingType")) == "url";
  for (const pugi::xml_node& object : result.children("Contents")) {
    const char* key = object.child_value("Key");
    const StatusOr<Timestamp> modified = ParseTimestamp(object.child_value("LastModified"));
    page.objects.push_back({.name = encoded ? FormDecode(key) : key,
                            .bytes = object.child("Size").text().as_ullong(),
                            .modified_ms = MillisecondsOf(modified.value_or(Timestamp()))});
  }
  return page;
}

}  // namespace flotilla::storage
