// CredentialProvider: the current S3 credentials of this process, which all its stores share.
//
// It reads the files again for each request, and renews temporary credentials before they expire.
// That work blocks, so it has a thread of its own.
#pragma once

#include <memory>
#include <optional>

#include "archive/storage/http_client.h"
#include "archive/storage/s3_credentials.h"
#include "base/executor.h"

namespace flotilla::storage {

class CredentialProvider {
 public:
  // Use PerExecutor().
  explicit CredentialProvider(Executor* executor)
      : strand_(executor->NewThreadStrand("s3 credentials")) {}

  Strand& strand() { return *strand_; }

  // Call it on strand(). The server has not accepted `refused`, unless they are empty.
  StatusOr<archive::S3Credentials> Get(const CredentialSettings& settings,
                                       const std::shared_ptr<const HttpSession>& session,
                                       const archive::S3Credentials& refused);

 private:
  struct Cached {
    CredentialSource source;
    archive::S3Credentials credentials;
    MonoTime renew_at = MonoTime::max();
    MonoTime expires_at = MonoTime::max();
  };

  Status Renew(const std::shared_ptr<const HttpSession>& session);

  CredentialSettings settings_;
  std::optional<Cached> cached_;
  // Requests share a failed renewal until `retry_at_`.
  Status failure_;
  MonoTime retry_at_;
  const std::unique_ptr<Strand> strand_;
};

}  // namespace flotilla::storage
