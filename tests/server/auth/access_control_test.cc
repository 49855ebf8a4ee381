// AccessControl, its callers and Passwords, in virtual time and on a directory that the test
// writes.

#include "server/auth/access_control.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "server/auth/passwords.h"
#include "server/auth/secrets.h"
#include "tests/node/auth/policies.h"
#include "tests/sim/world/sim_process.h"

namespace flotilla::auth {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class Access : public ::testing::Test {
 protected:
  Access() {
    policy_.set_enabled(true);
    policy_.set_token_key("key");
    PutRole(policy_, "shop", {GrantOf(kReadGrant, "default", "p/")});
    PutUser(policy_, "alice", {"shop"});
    PutUser(policy_, "bob", {"shop"});
    control_.Start();
    Publish();
  }
  ~Access() override { process_.Stop(); }

  void Publish() {
    PutRow(*image_, AccessRecord{std::make_shared<Policy>(policy_)});
    loop_.RunFor(milliseconds(200));
  }
  internal::StoredUser& Stored(const std::string& name) { return **EditUser(policy_, name); }
  std::shared_ptr<Caller> CallerOf(const std::string& name, const std::string& host = "host") {
    return control_.Identify({.address = host + ":1", .tls = true, .common_name = name}, "Test");
  }
  Permit As(const std::string& name) { return CallerOf(name)->permit(); }
  int Admitted(const std::string& name, bool may_borrow = false) {
    int count = 0;
    while (count < 1000 && As(name).CountRequest(may_borrow).ok()) ++count;
    return count;
  }

  void SetPassword(const std::string& name) {
    *Stored(name).mutable_password() = HashPassword("password").value();
    Publish();
  }
  StatusOr<std::string> Login(const std::string& name, const std::string& password,
                              const std::string& host = "host") {
    StatusOr<std::string> token;
    passwords_.Login({name, password, host + ":1", "Test"},
                     [&](StatusOr<std::string> given) { token = std::move(given); });
    loop_.RunFor(milliseconds(10));
    return token;
  }
  std::shared_ptr<Caller> Bearer(const std::string& token) {
    return control_.Identify({.tls = true, .common_name = "root", .token = token}, "Test");
  }

  sim::EventLoop loop_;
  sim::SimProcess process_{&loop_, 1};
  Policy policy_;
  const std::shared_ptr<DirectoryImage> image_ = std::make_shared<DirectoryImage>();
  Status refreshed_;
  std::string audited_;
  AuditLog audit_{&process_, [this](const std::string& line, bool) { audited_ += line; }};
  AccessControl control_{
      {.limits = {.requests_per_second = 10, .streams = 2, .transactions = 1}},
      {.executor = &process_,
       .clock = &process_,
       .audit = &audit_,
       .directory = [this] { return image_; },
       .refresh = [this](MonoTime, UniqueFunction<void(Status)> done) { done(refreshed_); }}};
  Passwords passwords_{&control_, &process_, seconds(60)};
};

TEST_F(Access, NeedsAKnownUserAndTls) {
  EXPECT_TRUE(As("alice").CheckKey(Permission::kRead, "", "p/1").ok());
  EXPECT_EQ(ReasonOf(As("alice").CheckKey(Permission::kRead, "", "q")), Reason::kPermissionDenied);
  for (const auto& caller : {CallerOf(""), CallerOf("carol"), Bearer("wrong"),
                             control_.Identify({.common_name = "root"}, "Test")}) {
    EXPECT_EQ(ReasonOf(caller->permit().CheckKey(Permission::kRead, "", "p/1")),
              Reason::kUnauthenticated);
  }
}

TEST_F(Access, LimitsTheRateOfEachUser) {
  EXPECT_EQ(Admitted("alice"), 10);
  EXPECT_EQ(ReasonOf(As("alice").CountRequest()), Reason::kLimitExceeded);
  EXPECT_EQ(Admitted("bob"), 10);
  EXPECT_EQ(Admitted("root"), 1000);
  loop_.RunFor(milliseconds(550));
  EXPECT_EQ(Admitted("alice"), 5);
  loop_.RunFor(seconds(60));
  EXPECT_EQ(Admitted("alice"), 10);
}

TEST_F(Access, StepsOfATransactionBorrowFromLaterSeconds) {
  EXPECT_EQ(Admitted("alice", /*may_borrow=*/true), 100);
  loop_.RunFor(seconds(8));
  EXPECT_EQ(Admitted("alice"), 0);
  loop_.RunFor(seconds(3));
  EXPECT_EQ(Admitted("alice"), 10);
}

TEST_F(Access, AUsersOwnLimitsReplaceTheDefaults) {
  Stored("alice").set_requests_per_second(3);
  Stored("bob").set_requests_per_second(0);
  Publish();
  EXPECT_EQ(Admitted("alice"), 3);
  EXPECT_EQ(Admitted("bob"), 1000);
}

TEST_F(Access, SlotsCountUntilTheyAreReleasedAlsoOverChangesOfThePolicy) {
  Slot first = As("alice").OpenStream().value();
  const Slot second = As("alice").OpenStream().value();
  const Slot transaction = As("alice").OpenTransaction().value();
  PutUser(policy_, "carol");
  Publish();
  EXPECT_EQ(ReasonOf(As("alice").OpenStream().status()), Reason::kLimitExceeded);
  EXPECT_EQ(ReasonOf(As("alice").OpenTransaction().status()), Reason::kLimitExceeded);
  EXPECT_TRUE(As("bob").OpenStream().ok());
  first = nullptr;
  EXPECT_TRUE(As("alice").OpenStream().ok());
}

TEST_F(Access, LimitsAnonymousCallsByHost) {
  for (int i = 0; i < 500; ++i) {
    ASSERT_EQ(ReasonOf(As("").CountRequest()), Reason::kUnauthenticated);
  }
  EXPECT_EQ(ReasonOf(As("").CountRequest()), Reason::kLimitExceeded);
  EXPECT_EQ(ReasonOf(CallerOf("", "other")->permit().CountRequest()), Reason::kUnauthenticated);
  EXPECT_TRUE(As("alice").CountRequest().ok());
}

TEST_F(Access, EnforcesNothingWhileAuthenticationIsOff) {
  policy_.set_enabled(false);
  Publish();
  EXPECT_EQ(Admitted("alice"), 1000);
  EXPECT_TRUE(As("").CheckKey(Permission::kWrite, "", "q").ok());
}

TEST_F(Access, AnUnconfirmedPolicyServesOnlyTheCertificateOfRoot) {
  SetPassword("root");
  const auto with_token = Bearer(Login("root", "password").value());
  refreshed_ = Error(Reason::kNoQuorum, "cut off");
  loop_.RunFor(milliseconds(800));
  EXPECT_TRUE(As("alice").CheckCurrent().ok());
  loop_.RunFor(milliseconds(201));
  EXPECT_EQ(ReasonOf(As("alice").CheckCurrent()), Reason::kNoQuorum);
  EXPECT_EQ(ReasonOf(with_token->permit().CheckCurrent()), Reason::kNoQuorum);
  EXPECT_TRUE(As("root").CheckCurrent().ok());
  EXPECT_FALSE(control_.ready());
}

TEST_F(Access, TellsAStreamOfLossesButNotOfGains) {
  int losses = 0;
  const auto stream = CallerOf("alice");
  stream->Monitor(stream->permit().OpenStream().value(), [&](const Permit&) { ++losses; });
  ASSERT_TRUE(AddUserRole(policy_, Stored("alice"), "monitor").ok());
  Publish();
  EXPECT_EQ(losses, 0);
  ASSERT_TRUE(DeleteRole(policy_, "shop").ok());
  Publish();
  EXPECT_EQ(losses, 1);
  stream->Close();
  ASSERT_TRUE(DeleteUser(policy_, "alice").ok());
  Publish();
  EXPECT_EQ(losses, 1);
}

TEST_F(Access, AStreamOutlastsItsTokenButNotItsPassword) {
  SetPassword("alice");
  const std::string token = Login("alice", "password").value();
  const auto stream = Bearer(token);
  EXPECT_EQ(stream->identity().user, "alice");
  loop_.RunFor(seconds(61));
  EXPECT_EQ(ReasonOf(Bearer(token)->permit().CheckCurrent()), Reason::kUnauthenticated);
  EXPECT_TRUE(stream->permit().CheckCurrent().ok());
  SetPassword("alice");
  EXPECT_EQ(ReasonOf(stream->permit().CheckCurrent()), Reason::kUnauthenticated);
}

TEST_F(Access, ThrottlesFailedLoginsOnlyForTheirHost) {
  SetPassword("alice");
  for (int i = 0; i < 5; ++i) {
    ASSERT_EQ(ReasonOf(Login("alice", std::to_string(i)).status()), Reason::kUnauthenticated);
  }
  EXPECT_EQ(ReasonOf(Login("alice", "password").status()), Reason::kLimitExceeded);
  EXPECT_TRUE(Login("alice", "password", "other").ok());
  loop_.RunFor(seconds(5));
  EXPECT_TRUE(Login("alice", "password").ok());
}

TEST_F(Access, AnOutdatedPasswordThrottlesOnlyItself) {
  SetPassword("alice");
  for (int i = 0; i < 100; ++i) {
    ASSERT_EQ(ReasonOf(Login("alice", "outdated").status()),
              i < 5 ? Reason::kUnauthenticated : Reason::kLimitExceeded);
  }
  EXPECT_TRUE(Login("alice", "password").ok());
  *Stored("alice").mutable_password() = HashPassword("outdated").value();
  Publish();
  EXPECT_TRUE(Login("alice", "outdated").ok());
}

TEST_F(Access, LoginsRevealNoUsersAndLogNoSecrets) {
  SetPassword("alice");
  EXPECT_EQ(Login("mistyped-secret", "password").status(), Login("alice", "wrong-secret").status());
  const std::string token = Login("alice", "password").value();
  EXPECT_THAT(audited_, ::testing::HasSubstr(R"("event":"login","user":"alice")"));
  for (const std::string& secret : {std::string("secret"), std::string("password"), token}) {
    EXPECT_EQ(audited_.find(secret), std::string::npos);
  }
}

TEST_F(Access, ErrorsNameKeysOnlyToUsersThatReadEverything) {
  const Status error = Error(Reason::kLockTimeout, "key `hidden` is locked", {{"key", "hidden"}});
  EXPECT_EQ(As("root").Redact(error), error);
  const Status redacted = As("alice").Redact(error);
  EXPECT_EQ(ReasonOf(redacted), Reason::kLockTimeout);
  EXPECT_EQ(redacted.ToString().find("hidden"), std::string::npos);
}

}  // namespace
}  // namespace flotilla::auth
