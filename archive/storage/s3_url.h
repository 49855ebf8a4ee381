// S3Url: a parsed s3:// URL, and the HTTP addresses that follow from it.
#pragma once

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

// CanonicalS3Url() describes the defaults and the errors.
StatusOr<S3Url> ParseS3Url(std::string_view text);

}  // namespace flotilla::storage
