// The stores that backups go to: a directory, or a prefix of an S3 bucket.
//
// Any thread may call these functions. A store must not outlive its executor. Its last reference
// may be dropped on any thread, also in a `done` callback; operations in flight still complete. As
// with all work of an executor, callbacks that have not run when it stops are destroyed unrun.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "archive/object_store.h"
#include "base/executor.h"
#include "base/status.h"

namespace flotilla::storage {

// Whether `text` begins with s3://. The rest need not be valid.
bool IsS3Url(std::string_view text);

// Returns s3://BUCKET/PREFIX?endpoint=URL&region=REGION, which means the same in every process.
// An absent endpoint comes from AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL, or is that of AWS. An
// absent region comes from AWS_REGION or AWS_DEFAULT_REGION, or is us-east-1. The prefix is
// literal, as for the AWS CLI. Errors are BAD_REQUEST and do not quote the URL, which might contain
// a secret.
StatusOr<std::string> CanonicalS3Url(std::string_view text);

// Obtains the credentials of this process (docs/backup.md), which may block. Returns nullopt if
// there are no credentials, and DESTINATION_UNAVAILABLE if they are incomplete or unreadable.
StatusOr<std::optional<archive::S3Credentials>> FindS3Credentials();

// Creates nothing until the first Put(). A URL, or a path that is a file, is BAD_REQUEST.
StatusOr<std::shared_ptr<archive::ObjectStore>> OpenDirectoryStore(const std::string& path,
                                                                   Executor* executor);

// Makes no request. Without `location.credentials` it uses those of the process. If there are
// none, the error is DESTINATION_UNAVAILABLE with the metadata archive::kNoCredentialsMetadata.
StatusOr<std::shared_ptr<archive::ObjectStore>> OpenS3Store(const archive::S3Location& location,
                                                            Executor* executor);

}  // namespace flotilla::storage
