// Passwords: checks and hashes passwords on a thread of its own, and throttles guessing.
//
// Failures are counted by client host, and by host and user name together. A stranger can thus slow
// down logins only from its own host. A wrong password that is repeated is no new guess, so a
// client with an outdated one delays only itself. Under etcd's rules, only the time of a hash
// bounds guessing. Any thread; callbacks run on any thread.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>

#include "base/executor.h"
#include "base/mutex.h"
#include "server/auth/access_control.h"
#include "server/auth/keyed_buckets.h"

namespace flotilla::auth {

class Passwords {
 public:
  struct Attempt {
    std::string user;
    std::string password;
    std::string address;
    // For the audit log. It must be a literal.
    std::string_view action;
    // Otherwise a password that is known to be wrong always gets UNAUTHENTICATED.
    bool limits_repetitions = true;
  };

  // Both outlive this object. Stop the executor before destroying it.
  Passwords(AccessControl* control, Executor* executor, Duration token_lifetime);

  // Gives a token, UNAUTHENTICATED or LIMIT_EXCEEDED, and records the outcome in the audit log.
  using LoggedIn = UniqueFunction<void(StatusOr<std::string>)>;
  void Login(Attempt attempt, LoggedIn done);
  // Hashes a new password for a caller at `address`. BAD_REQUEST, LIMIT_EXCEEDED. The caller
  // checks that it is long enough.
  void Hash(std::string password, const std::string& address,
            UniqueFunction<void(StatusOr<internal::PasswordHash>)> done);
  // Queued and later work fails quickly with NODE_STOPPING.
  void Stop() { stopping_ = true; }

  Duration token_lifetime() const { return token_lifetime_; }

 private:
  // Holds a place in the queue, or returns LIMIT_EXCEEDED.
  StatusOr<Slot> Enqueue(const std::string& address);
  // Names the attempt's host, user and password, and the password that the user has.
  std::string GuessOf(const Attempt& attempt, const Policy& policy) const;
  Status CheckThrottle(const Attempt& attempt, const std::string& guess);
  bool IsKnownToBeWrong(const std::string& guess);
  void CountFailure(const Attempt& attempt, const std::string& guess);
  bool Matches(const internal::StoredUser& user, const std::string& password);
  StatusOr<std::string> Verify(const Attempt& attempt);
  void Finish(const Attempt& attempt, StatusOr<std::string> token, LoggedIn done);

  AccessControl* const control_;
  const Duration token_lifetime_;
  std::atomic<bool> stopping_{false};
  const std::string digest_key_;
  // Keyed digests of the passwords that were right, so that many clients of one user need only one
  // slow hash. Only the strand uses them, behind the throttle.
  std::set<std::string> verified_;

  Mutex mutex_;
  KeyedBuckets host_failures_ ABSL_GUARDED_BY(mutex_){{.per_second = 2, .burst = 50}};
  KeyedBuckets user_failures_ ABSL_GUARDED_BY(mutex_){{.per_second = 0.2, .burst = 5}};
  // The guesses that were wrong, and the failures of each.
  std::set<std::string> wrong_guesses_ ABSL_GUARDED_BY(mutex_);
  KeyedBuckets guess_failures_ ABSL_GUARDED_BY(mutex_){{.per_second = 0.2, .burst = 5}};
  // By host. `queued_` is their sum.
  std::map<std::string, int> waiting_ ABSL_GUARDED_BY(mutex_);
  int queued_ ABSL_GUARDED_BY(mutex_) = 0;
  const std::unique_ptr<Strand> strand_;
};

}  // namespace flotilla::auth
