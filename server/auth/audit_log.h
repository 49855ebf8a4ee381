// AuditLog: logins, denials and administrative changes, as one line of ASCII JSON each
// (docs/security.md). Any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "base/clock.h"
#include "base/mutex.h"
#include "base/status.h"
#include "server/auth/keyed_buckets.h"

namespace google::protobuf {
class Message;
}

namespace flotilla::auth {

struct AuditEvent {
  enum class Kind : std::uint8_t { kLogin, kDenial, kChange };

  Kind kind = Kind::kDenial;
  // Empty if the caller is not a known user.
  std::string_view user = {};
  std::string address = {};
  // An RPC, such as "KV.Put", or an HTTP path.
  std::string_view action = {};
  // Only its reason is logged, because its message may quote the request.
  Status outcome = {};
  std::string_view keyspace = {};
  std::optional<std::string_view> key = {};
  // The permission that a denied request lacked.
  std::string_view permission = {};
  // It is logged without its secrets.
  const google::protobuf::Message* request = nullptr;
};

class AuditLog {
 public:
  // It must not block. A line about a change is `important`.
  using Write = std::function<void(const std::string& line, bool important)>;

  // `clock` outlives the log.
  AuditLog(const Clock* clock, Write write) : clock_(clock), write_(std::move(write)) {}

  void Record(const AuditEvent& event);
  // Logs how many events were left out since the last call, if any.
  void ReportSuppressed();

  // They include the events that were left out of the log.
  struct Counts {
    std::uint64_t denials = 0;
    std::uint64_t failed_logins = 0;
  };
  Counts counts();

 private:
  const Clock* const clock_;
  const Write write_;
  Mutex mutex_;
  // By user and host, so that a flood of refusals hides no other client's.
  KeyedBuckets refusals_ ABSL_GUARDED_BY(mutex_){{.per_second = 20, .burst = 200}};
  std::uint64_t suppressed_ ABSL_GUARDED_BY(mutex_) = 0;
  Counts counts_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla::auth
