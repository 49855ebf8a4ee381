// S3Url: a parsed s3:// URL, and the HTTP addresses that follow from it.
#pragma once

#include <initializer_list>
#include <string>
#include <string_view>

#include "base/status.h"

namespace flotilla::storage {

struct S3Url {
  std::string bucket;
  // Empty, or ends with '/'. Not encoded.
  std::string prefix;
  // An http or https URL without a trailing '/'.
  std::string endpoint;
  std::string region;

  // The HTTP URL of the bucket, without a trailing '/'.
  std::string BucketUrl() const;
  // Names an object or folder of the store in a message.
  std::string Describe(std::string_view name) const;
};

// Fills an empty `value` from the first variable that is set, and returns that variable, or "".
std::string FillFromEnvironment(std::string& value, std::initializer_list<const char*> variables);
// The same for the region, which has a default.
std::string FillRegion(std::string& region);
// The public endpoint of a service such as "s3".
std::string AwsEndpoint(std::string_view service, const std::string& region);

// CanonicalS3Url() describes the defaults and the errors.
StatusOr<S3Url> ParseS3Url(std::string_view text);

}  // namespace flotilla::storage
