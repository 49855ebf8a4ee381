#include "archive/storage/s3_url.h"

#include <absl/strings/ascii.h>
#include <absl/strings/str_split.h>
#include <curl/curl.h>
#include <fmt/format.h>

#include <algorithm>
#include <initializer_list>
#include <memory>
#include <vector>

#include "archive/storage/names.h"
#include "archive/storage/stores.h"
#include "base/text_input.h"

namespace flotilla::storage {
namespace {

constexpr std::string_view kS3Scheme = "s3://";
// S3 allows 1,024 bytes in a key. The rest is left for the names of objects.
constexpr std::size_t kPrefixBytesMax = 768;

Status BadUrl(std::string_view problem) {
  return Error(Reason::kBadRequest, fmt::format("invalid S3 location: {}", problem));
}

Status SecretInUrl() {
  return BadUrl(
      "a URL must not contain credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or "
      "use ~/.aws/credentials");
}

std::vector<std::string> NonEmptyParts(std::string_view text, char separator) {
  return absl::StrSplit(std::string(text), separator, absl::SkipEmpty());
}

Status CheckBucket(std::string_view bucket) {
  if (bucket.contains('@')) return SecretInUrl();
  if (bucket.contains(':')) {
    return BadUrl(
        "the bucket must follow s3://, without credentials or a port; name a server with "
        "?endpoint=https://HOST:PORT");
  }
  if (bucket.size() >= 3 && bucket.size() <= 63 && IsAlphanumericOr(bucket, ".-") &&
      ToLowerAscii(bucket) == bucket && absl::ascii_isalnum(bucket.front()) &&
      absl::ascii_isalnum(bucket.back()) && !bucket.contains("..")) {
    return {};
  }
  return BadUrl(
      "a bucket name has 3 to 63 lowercase letters, digits, dots and hyphens, and begins and ends "
      "with a letter or digit");
}

StatusOr<std::string> ParsePrefix(std::string_view path) {
  if (std::ranges::any_of(path, absl::ascii_iscntrl)) {
    return BadUrl("the prefix contains a control character");
  }
  for (const std::string_view parameter : {"&endpoint=", "&region="}) {
    if (path.contains(parameter)) {
      return BadUrl("the first parameter must follow '?', not '&'");
    }
  }
  std::string prefix;
  for (const std::string& part : NonEmptyParts(path, '/')) {
    if (part == "." || part == "..") return BadUrl("the prefix has a component \".\" or \"..\"");
    prefix += part + "/";
  }
  if (prefix.size() > kPrefixBytesMax) {
    return BadUrl(fmt::format("the prefix is longer than {} bytes", kPrefixBytesMax));
  }
  return prefix;
}

Status ParseParameters(std::string_view query, S3Url& url) {
  for (const std::string& parameter : NonEmptyParts(query, '&')) {
    const std::size_t equals = parameter.find('=');
    const std::string name = ToLowerAscii(parameter.substr(0, equals));
    if (name != "endpoint" && name != "region") {
      for (const std::string_view word : {"key", "secret", "token", "password", "credential"}) {
        if (name.contains(word)) return SecretInUrl();
      }
      return BadUrl("unknown parameter; only endpoint and region are allowed");
    }
    std::string& value = name == "endpoint" ? url.endpoint : url.region;
    if (!value.empty()) return BadUrl(fmt::format("the parameter {} appears twice", name));
    if (equals != std::string::npos) value = FormDecode(parameter.substr(equals + 1));
    if (value.empty()) return BadUrl(fmt::format("the parameter {} has no value", name));
  }
  return {};
}

StatusOr<std::string> NormalizeEndpoint(std::string endpoint, std::string_view source) {
  if (endpoint.contains('@')) return SecretInUrl();
  const std::size_t scheme_end = endpoint.find("://");
  const std::string scheme = ToLowerAscii(endpoint.substr(0, scheme_end));
  const std::unique_ptr<CURLU, decltype(&curl_url_cleanup)> parsed(curl_url(), curl_url_cleanup);
  if (scheme_end == std::string::npos || (scheme != "http" && scheme != "https") ||
      endpoint[scheme_end + 3] == '/' || !IsAlphanumericOr(endpoint, "-._~:/[]") ||
      curl_url_set(parsed.get(), CURLUPART_URL, endpoint.c_str(), 0) != CURLUE_OK) {
    return BadUrl(
        fmt::format("{} must have the form https://HOST[:PORT] or http://HOST[:PORT]", source));
  }
  while (endpoint.ends_with('/')) endpoint.pop_back();
  const std::size_t path_start = std::min(endpoint.find('/', scheme_end + 3), endpoint.size());
  std::string origin = ToLowerAscii(endpoint.substr(0, path_start));
  const std::string_view default_port = scheme == "http" ? ":80" : ":443";
  if (origin.ends_with(default_port)) origin.resize(origin.size() - default_port.size());
  return origin + endpoint.substr(path_start);
}

}  // namespace

std::string FillFromEnvironment(std::string& value, std::initializer_list<const char*> variables) {
  if (!value.empty()) return "";
  for (const char* variable : variables) {
    value = EnvironmentValue(variable);
    if (!value.empty()) return variable;
  }
  return "";
}

std::string FillRegion(std::string& region) {
  std::string variable = FillFromEnvironment(region, {"AWS_REGION", "AWS_DEFAULT_REGION"});
  if (region.empty()) region = "us-east-1";
  return variable;
}

std::string AwsEndpoint(std::string_view service, const std::string& region) {
  return fmt::format("https://{}.{}.amazonaws.com{}", service, PercentEncode(region),
                     region.starts_with("cn-") ? ".cn" : "");
}

std::string S3Url::BucketUrl() const {
  const std::size_t host_start = endpoint.find("://") + 3;
  const std::string host = endpoint.substr(host_start);
  const bool is_aws = (host.starts_with("s3.") || host.starts_with("s3-")) &&
                      (host.ends_with(".amazonaws.com") || host.ends_with(".amazonaws.com.cn"));
  // The wildcard certificate of AWS does not cover a bucket name with dots.
  if (is_aws && !bucket.contains('.')) {
    return fmt::format("{}{}.{}", endpoint.substr(0, host_start), bucket, host);
  }
  return fmt::format("{}/{}", endpoint, bucket);
}

std::string S3Url::Describe(std::string_view name) const {
  return fmt::format("s3://{}/{}{} at {}", bucket, Printable(prefix), Printable(name), endpoint);
}

StatusOr<S3Url> ParseS3Url(std::string_view text) {
  if (!IsS3Url(text)) return BadUrl("it must have the form s3://BUCKET/PREFIX");
  text = TrimSpace(text).substr(kS3Scheme.size());
  const std::string_view path = text.substr(0, text.find('?'));
  S3Url url;
  url.bucket = path.substr(0, path.find('/'));
  RETURN_IF_ERROR(CheckBucket(url.bucket));
  ASSIGN_OR_RETURN(url.prefix, ParsePrefix(path.substr(url.bucket.size())));
  if (path.size() < text.size()) {
    RETURN_IF_ERROR(ParseParameters(text.substr(path.size() + 1), url));
  }

  const std::string region_source = FillRegion(url.region);
  if (url.region.size() > 63 || !IsAlphanumericOr(url.region, "-_")) {
    return BadUrl(fmt::format("{} must be a name such as us-east-1",
                              region_source.empty() ? "the region" : region_source));
  }

  const std::string endpoint_source =
      FillFromEnvironment(url.endpoint, {"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"});
  if (url.endpoint.empty()) url.endpoint = AwsEndpoint("s3", url.region);
  ASSIGN_OR_RETURN(
      url.endpoint,
      NormalizeEndpoint(url.endpoint, endpoint_source.empty() ? "the endpoint" : endpoint_source));
  return url;
}

bool IsS3Url(std::string_view text) {
  return ToLowerAscii(TrimSpace(text).substr(0, kS3Scheme.size())) == kS3Scheme;
}

StatusOr<std::string> CanonicalS3Url(std::string_view text) {
  ASSIGN_OR_RETURN(const S3Url url, ParseS3Url(text));
  std::string path = url.bucket + "/" + url.prefix;
  path.pop_back();
  return fmt::format("s3://{}?endpoint={}&region={}", path, url.endpoint, url.region);
}

}  // namespace flotilla::storage
