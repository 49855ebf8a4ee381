#include "server/auth/audit_log.h"

#include <google/protobuf/message.h>
#include <google/protobuf/util/json_util.h>

#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/time/time.h"

namespace flotilla::auth {
namespace {

using AuditJson = nlohmann::ordered_json;

constexpr std::size_t kAuditTextBytesMax = 256;
constexpr std::size_t kAuditRequestBytesMax = 16 << 10;

std::string AuditText(std::string_view text) {
  return absl::CHexEscape(std::string(text.substr(0, kAuditTextBytesMax))) +
         (text.size() > kAuditTextBytesMax ? "..." : "");
}

void RemoveSecrets(AuditJson& root) {
  if (!root.is_object()) return;
  // Its absence means that a password is removed.
  if (root.contains("password")) root["password"] = "(hidden)";
  root.erase("current_password");
  root.erase("hashedPassword");
  root.erase("user_records");
  const auto location = root.find("location");
  if (location == root.end()) return;
  // A user may have put credentials into the query or before the host.
  std::string url = location->value("url", "");
  url = url.substr(0, url.find('?'));
  *location = url.contains('@') ? "(hidden)" : url;
}

AuditJson RequestJson(const google::protobuf::Message& request) {
  google::protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  std::string text;
  if (request.ByteSizeLong() > kAuditRequestBytesMax ||
      !google::protobuf::util::MessageToJsonString(request, &text, options).ok()) {
    return "(too large)";
  }
  AuditJson json = AuditJson::parse(text, nullptr, /*allow_exceptions=*/false);
  if (json.is_discarded()) return nullptr;
  RemoveSecrets(json);
  // The request of a backup stream is wrapped in a message that says what it is.
  for (AuditJson& field : json) RemoveSecrets(field);
  return json;
}

AuditJson BeginAuditLine(const Clock& clock, const char* event) {
  const absl::Time now = absl::FromUnixMicros(clock.WallNow().count());
  return {{"time", absl::FormatTime("%Y-%m-%dT%H:%M:%E3SZ", now, absl::UTCTimeZone())},
          {"event", event}};
}

std::string AsciiLine(const AuditJson& json) {
  return json.dump(-1, ' ', /*ensure_ascii=*/true, AuditJson::error_handler_t::replace);
}

}  // namespace

void AuditLog::Record(const AuditEvent& event) {
  const bool change = event.kind == AuditEvent::Kind::kChange;
  const bool login = event.kind == AuditEvent::Kind::kLogin;
  if (!change && !event.outcome.ok()) {
    const MutexLock lock(mutex_);
    ++(login ? counts_.failed_logins : counts_.denials);
    if (!refusals_.Take(std::string(event.user) + " " + HostPart(event.address), clock_->Now())) {
      ++suppressed_;
      return;
    }
  }
  AuditJson line = BeginAuditLine(*clock_, change ? "change" : login ? "login" : "denial");
  line["user"] = AuditText(event.user);
  line["address"] = event.address;
  line["action"] = event.action;
  line["outcome"] = event.outcome.ok() ? "OK" : InfoOf(ReasonOf(event.outcome)).name;
  if (!event.permission.empty()) line["permission"] = event.permission;
  if (!event.keyspace.empty()) line["keyspace"] = AuditText(event.keyspace);
  if (event.key) line["key"] = AuditText(*event.key);
  if (event.request != nullptr) line["request"] = RequestJson(*event.request);
  write_(AsciiLine(line), change);
}

AuditLog::Counts AuditLog::counts() {
  const MutexLock lock(mutex_);
  return counts_;
}

void AuditLog::ReportSuppressed() {
  std::uint64_t count = 0;
  {
    const MutexLock lock(mutex_);
    count = std::exchange(suppressed_, 0);
  }
  if (count == 0) return;
  AuditJson line = BeginAuditLine(*clock_, "suppressed");
  line["count"] = count;
  write_(AsciiLine(line), false);
}

}  // namespace flotilla::auth
