// Interprets the responses of an S3 server. These functions are pure.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "archive/object_store.h"
#include "archive/storage/http_client.h"
#include "base/clock.h"
#include "base/status.h"

namespace flotilla::storage {

struct S3Outcome {
  // BACKUP_NOT_FOUND if the key does not exist. Never contains the credentials.
  Status status;
  // For how long a request that fails in this way is retried. Zero if the failure is permanent.
  Duration retry_period{};
};

// `action` is a verb such as "write", and `where` names the object.
S3Outcome InterpretResponse(const HttpResponse& response, const HttpSession& session,
                            const archive::S3Credentials& credentials, std::string_view action,
                            std::string_view where);

struct ListPage {
  // The names are whole keys.
  std::vector<archive::ObjectInfo> objects;
  // Empty on the last page.
  std::string continuation_token;
};

// Parses the body of a ListObjectsV2 response.
StatusOr<ListPage> ParseListPage(std::string_view body, std::string_view where);

}  // namespace flotilla::storage
