#include "server/auth/secrets.h"

#include <gtest/gtest.h>

#include "absl/strings/escaping.h"
#include "tests/node/auth/policies.h"

namespace flotilla::auth {
namespace {

TEST(PasswordHashes, MatchOnlyTheirPasswordAndAreSalted) {
  const std::string password("correct\0horse", 13);
  const internal::PasswordHash stored = HashPassword(password).value();
  EXPECT_TRUE(PasswordMatches(stored, password));
  EXPECT_FALSE(PasswordMatches(stored, "correct"));
  EXPECT_NE(HashPassword(password)->hash(), stored.hash());
}

// The third vector of RFC 7914, cut to 32 bytes. Stored hashes must stay readable.
TEST(PasswordHashes, AreScrypt) {
  internal::PasswordHash stored;
  stored.set_log2_cost(14);
  stored.set_salt("SodiumChloride");
  stored.set_hash(
      absl::HexStringToBytes("7023bdcb3afd7348461c06cd81fd38ebfda8fbba904f8e3ea9b543f6545da1f2"));
  EXPECT_TRUE(PasswordMatches(stored, "pleaseletmein"));
  for (const std::uint32_t cost : {0u, 19u, 64u}) {
    stored.set_log2_cost(cost);
    EXPECT_FALSE(PasswordMatches(stored, "pleaseletmein")) << cost;
  }
}

// The hash is a test vector of Openwall's crypt_blowfish.
TEST(PasswordHashes, OfEtcdAreBcrypt) {
  const std::string text = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW";
  const internal::PasswordHash stored = AdoptBcryptHash(text).value();
  EXPECT_EQ(BcryptHashOf(stored), text);
  EXPECT_TRUE(PasswordMatches(stored, "U*U"));
  EXPECT_FALSE(PasswordMatches(stored, "U*U*"));
  EXPECT_FALSE(PasswordMatches(stored, std::string("U*U\0more", 8)));
  for (const std::string& bad : {std::string(), text + "x", "$2a$31" + text.substr(6),
                                 "$2a$xx" + text.substr(6), "$6a" + text.substr(3)}) {
    EXPECT_FALSE(AdoptBcryptHash(bad).ok()) << bad;
  }
}

TEST(PasswordHashes, ForEtcdAreBcryptUnlessThatWouldCutThePasswordOff) {
  for (const std::string& password :
       {std::string(), std::string(72, 'p'), std::string(73, 'p'), std::string("a\0b", 3)}) {
    const internal::PasswordHash stored = HashPasswordForEtcd(password, 5).value();
    EXPECT_TRUE(BcryptHashOf(stored).value_or("$2b$05$").starts_with("$2b$05$"));
    EXPECT_EQ(BcryptHashOf(stored).has_value(), password.empty() || password.size() == 72);
    EXPECT_TRUE(PasswordMatches(stored, password));
    EXPECT_FALSE(PasswordMatches(stored, password.empty() ? "p" : password.substr(1)));
  }
}

TEST(PasswordHashes, AnAbsentOneMatchesNothing) { EXPECT_FALSE(PasswordMatches({}, "")); }

TEST(NewPasswords, HaveBoundedLength) {
  for (const std::size_t size : {0u, 7u, 8u, 1024u, 1025u}) {
    EXPECT_EQ(CheckNewPassword(std::string(size, 'p')).ok(), size == 8 || size == 1024) << size;
  }
}

class Tokens : public ::testing::Test {
 protected:
  static constexpr std::chrono::microseconds kExpiry{5000};

  Tokens() {
    policy_.set_token_key("key");
    PutUser(policy_, "alice").mutable_password()->set_salt("salt");
    PutUser(policy_, "bob").mutable_password()->set_salt("salt");
    token_ = IssueToken(policy_, alice(), kExpiry);
  }
  internal::StoredUser& alice() { return **EditUser(policy_, "alice"); }
  bool Refused(std::string_view token, std::chrono::microseconds now = {}) {
    return ReasonOf(VerifyToken(policy_, token, now).status()) == Reason::kUnauthenticated;
  }

  Policy policy_;
  std::string token_;
};

TEST_F(Tokens, NameTheirUserUntilTheyExpire) {
  EXPECT_EQ(VerifyToken(policy_, token_, kExpiry - std::chrono::microseconds(1)).value(), &alice());
  EXPECT_TRUE(Refused(token_, kExpiry));
}

TEST_F(Tokens, AreRefusedAfterAnyChangeOfTheirText) {
  for (std::size_t i = 0; i < token_.size(); ++i) {
    EXPECT_TRUE(Refused(token_.substr(0, i))) << i;
    for (int bit = 0; bit < 8; ++bit) {
      std::string changed = token_;
      changed[i] = static_cast<char>(changed[i] ^ (1 << bit));
      EXPECT_TRUE(Refused(changed)) << i;
    }
  }
  EXPECT_TRUE(Refused(token_ + "="));
  EXPECT_TRUE(Refused("bob" + token_.substr(5)));
  EXPECT_TRUE(Refused("alice:0" + token_.substr(6)));
}

TEST_F(Tokens, EndWithTheirPasswordOrUser) {
  ASSERT_TRUE(AddUserRole(policy_, alice(), "monitor").ok());
  EXPECT_FALSE(Refused(token_));
  alice().mutable_password()->set_salt("new");
  EXPECT_TRUE(Refused(token_));
  alice().clear_password();
  EXPECT_TRUE(Refused(IssueToken(policy_, alice(), kExpiry)));
  ASSERT_TRUE(DeleteUser(policy_, "alice").ok());
  EXPECT_TRUE(Refused(token_));
}

TEST_F(Tokens, NeedTheKeyOfTheirCluster) {
  policy_.set_token_key("other");
  EXPECT_TRUE(Refused(token_));
  policy_.clear_token_key();
  EXPECT_TRUE(Refused(IssueToken(policy_, alice(), kExpiry)));
}

}  // namespace
}  // namespace flotilla::auth
