#include "server/auth/audit_log.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "absl/strings/escaping.h"
#include "flotilla/v1/auth.pb.h"
#include "flotilla/v1/backup.pb.h"
#include "tests/server/still_clock.h"

namespace flotilla::auth {
namespace {

class AuditLines : public ::testing::Test {
 protected:
  static AuditEvent Denial(std::string_view user, const std::string& address = "host:1") {
    return {.user = user,
            .address = address,
            .action = "KV.Put",
            .outcome = Error(Reason::kPermissionDenied, "a message that quotes a value")};
  }
  nlohmann::json Last() const { return nlohmann::json::parse(lines_.back()); }
  nlohmann::json Logged(const google::protobuf::Message& request) {
    log_.Record({.kind = AuditEvent::Kind::kChange, .request = &request});
    return Last()["request"];
  }
  bool LastIsPrintable() const {
    return std::ranges::all_of(lines_.back(), [](char one) { return one >= ' ' && one <= '~'; });
  }

  StillClock clock_;
  std::vector<std::string> lines_;
  AuditLog log_{&clock_, [this](const std::string& line, bool) { lines_.push_back(line); }};
};

TEST_F(AuditLines, HaveTheDocumentedFields) {
  AuditEvent event = Denial("alice");
  event.keyspace = "shop";
  event.key = "k";
  log_.Record(event);
  EXPECT_EQ(lines_.back(), R"({"time":"1970-01-01T00:00:00.000Z","event":"denial","user":"alice",)"
                           R"("address":"host:1","action":"KV.Put","outcome":"PERMISSION_DENIED",)"
                           R"("keyspace":"shop","key":"k"})");
}

TEST_F(AuditLines, EscapeEveryByteOfNamesAndKeys) {
  std::string bytes;
  for (int byte = 0; byte < 256; ++byte) bytes += static_cast<char>(byte);
  AuditEvent event = Denial(bytes);
  event.keyspace = bytes;
  event.key = bytes;
  log_.Record(event);
  EXPECT_TRUE(LastIsPrintable());
  for (const char* field : {"user", "keyspace", "key"}) {
    EXPECT_EQ(Last()[field], absl::CHexEscape(bytes));
  }
}

TEST_F(AuditLines, EscapeRequests) {
  v1::CreateRoleRequest request;
  request.set_name("\"}\n{\"event\":\"login\"}\x1b[2J\x7f\xc2\x9b");
  EXPECT_EQ(Logged(request)["name"], request.name());
  EXPECT_TRUE(LastIsPrintable());
}

TEST_F(AuditLines, AreBounded) {
  const std::string large(20'000, 'k');
  AuditEvent event = Denial("alice");
  event.key = large;
  log_.Record(event);
  EXPECT_EQ(Last()["key"], large.substr(0, 256) + "...");
  v1::CreateRoleRequest request;
  request.set_name(large);
  EXPECT_EQ(Logged(request), "(too large)");
}

TEST_F(AuditLines, HaveNoPasswords) {
  v1::SetPasswordRequest request;
  request.set_name("alice");
  request.set_password("secret");
  request.set_current_password("secret");
  EXPECT_EQ(Logged(request).dump(), R"json({"name":"alice","password":"(hidden)"})json");
  request.clear_password();
  EXPECT_EQ(Logged(request).dump(), R"({"name":"alice"})");
}

TEST_F(AuditLines, HaveNoStorageCredentials) {
  v1::CreateBackup request;
  v1::BackupLocation& location = *request.mutable_location();
  location.set_url("s3://bucket/prod?endpoint=http://id:secret@localhost");
  location.set_access_key_id("secret");
  location.set_secret_access_key("secret");
  location.set_session_token("secret");
  EXPECT_EQ(Logged(request).dump(), R"({"location":"s3://bucket/prod"})");
  location.set_url("s3://id:secret@bucket/prod");
  EXPECT_EQ(Logged(request).dump(), R"json({"location":"(hidden)"})json");
}

TEST_F(AuditLines, AFloodOfDenialsHidesNothingElse) {
  for (int port = 0; port < 250; ++port) {
    log_.Record(Denial("alice", "host:" + std::to_string(port)));
  }
  EXPECT_EQ(lines_.size(), 200u);
  AuditEvent change = Denial("alice");
  change.kind = AuditEvent::Kind::kChange;
  log_.Record(change);
  log_.Record(Denial("bob"));
  log_.Record(Denial("alice", "other:1"));
  EXPECT_EQ(lines_.size(), 203u);

  log_.ReportSuppressed();
  log_.ReportSuppressed();
  EXPECT_EQ(lines_.size(), 204u);
  EXPECT_EQ(Last()["count"], 50);

  clock_.now += std::chrono::seconds(1);
  for (int i = 0; i < 50; ++i) log_.Record(Denial("alice"));
  EXPECT_EQ(lines_.size(), 224u);
}

}  // namespace
}  // namespace flotilla::auth
