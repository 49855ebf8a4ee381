#include "server/auth/passwords.h"

#include <fmt/format.h>

#include <utility>

#include "node/auth/policy_edits.h"
#include "server/auth/secrets.h"

namespace flotilla::auth {
namespace {

constexpr int kHashesQueuedMax = 64;
constexpr int kHashesQueuedPerHostMax = 16;
constexpr std::size_t kLoginPasswordBytesMax = 1024;
constexpr std::size_t kRememberedPasswordsMax = 10'000;

Status WrongLogin() { return Error(Reason::kUnauthenticated, "wrong user name or password"); }
Status HashingStopped() { return Error(Reason::kNodeStopping, "the node is stopping"); }

std::string HostAndUser(const Passwords::Attempt& attempt) {
  return HostPart(attempt.address) + " " + attempt.user;
}

const internal::StoredUser& UserOrNobody(const Policy& policy, const std::string& name) {
  const internal::StoredUser* const found = FindUser(policy, name);
  return found ? *found : internal::StoredUser::default_instance();
}

}  // namespace

Passwords::Passwords(AccessControl* control, Executor* executor, Duration token_lifetime)
    : control_(control),
      token_lifetime_(token_lifetime),
      digest_key_(NewSecret()),
      strand_(executor->NewThreadStrand("passwords")) {}

StatusOr<Slot> Passwords::Enqueue(const std::string& address) {
  std::string host = HostPart(address);
  const MutexLock lock(mutex_);
  if (queued_ >= kHashesQueuedMax || waiting_[host] >= kHashesQueuedPerHostMax) {
    return Error(Reason::kLimitExceeded, "too many logins are in progress: retry shortly");
  }
  ++queued_;
  ++waiting_[host];
  return Slot(nullptr, [this, host = std::move(host)](void*) {
    const MutexLock releasing(mutex_);
    --queued_;
    if (--waiting_[host] == 0) waiting_.erase(host);
  });
}

std::string Passwords::GuessOf(const Attempt& attempt, const Policy& policy) const {
  const std::string& salt = UserOrNobody(policy, attempt.user).password().salt();
  return Sign(digest_key_, fmt::format("{}\n{} {}{}", HostAndUser(attempt), salt.size(), salt,
                                       attempt.password));
}

Status Passwords::CheckThrottle(const Attempt& attempt, const std::string& guess) {
  if (control_->options().etcd_rules) return absl::OkStatus();
  const MonoTime now = control_->clock().Now();
  const MutexLock lock(mutex_);
  const bool has_room = wrong_guesses_.contains(guess)
                            ? !attempt.limits_repetitions || guess_failures_.HasRoom(guess, now)
                            : host_failures_.HasRoom(HostPart(attempt.address), now) &&
                                  user_failures_.HasRoom(HostAndUser(attempt), now);
  if (has_room) return absl::OkStatus();
  return Error(Reason::kLimitExceeded, "too many failed logins from this host: wait 5 s");
}

bool Passwords::IsKnownToBeWrong(const std::string& guess) {
  const MutexLock lock(mutex_);
  return wrong_guesses_.contains(guess);
}

void Passwords::CountFailure(const Attempt& attempt, const std::string& guess) {
  const MonoTime now = control_->clock().Now();
  const MutexLock lock(mutex_);
  guess_failures_.Take(guess, now);
  if (wrong_guesses_.size() == kRememberedPasswordsMax) wrong_guesses_.clear();
  if (!wrong_guesses_.insert(guess).second) return;
  host_failures_.Take(HostPart(attempt.address), now);
  user_failures_.Take(HostAndUser(attempt), now);
}

void Passwords::Login(Attempt attempt, LoggedIn done) {
  if (!CheckName("user", attempt.user).ok() || attempt.password.size() > kLoginPasswordBytesMax) {
    return Finish(attempt, WrongLogin(), std::move(done));
  }
  const Status allowed = CheckThrottle(attempt, GuessOf(attempt, *control_->policy()));
  StatusOr<Slot> place = allowed.ok() ? Enqueue(attempt.address) : allowed;
  if (!place.ok()) return Finish(attempt, place.status(), std::move(done));
  Closure verify = [this, place = *std::move(place), attempt = std::move(attempt),
                    done = std::move(done)]() mutable {
    Finish(attempt, Verify(attempt), std::move(done));
  };
  control_->CatchUp(
      [this, verify = std::move(verify)]() mutable { strand_->Post(std::move(verify)); });
}

bool Passwords::Matches(const internal::StoredUser& user, const std::string& password) {
  const std::string stored = user.password().SerializeAsString();
  std::string digest = Sign(digest_key_, std::to_string(stored.size()) + " " + stored + password);
  if (verified_.contains(digest)) return true;
  if (!PasswordMatches(user.password(), password)) return false;
  if (verified_.size() == kRememberedPasswordsMax) verified_.clear();
  verified_.insert(std::move(digest));
  return true;
}

StatusOr<std::string> Passwords::Verify(const Attempt& attempt) {
  if (stopping_) return HashingStopped();
  if (!control_->known()) return control_->StandingOf({}).refusal;
  const std::shared_ptr<const Policy> policy = control_->policy();
  const std::string guess = GuessOf(attempt, *policy);
  // Attempts that were queued together must not get more guesses than those made one by one.
  RETURN_IF_ERROR(CheckThrottle(attempt, guess));
  const internal::StoredUser& user = UserOrNobody(*policy, attempt.user);
  if (!IsKnownToBeWrong(guess) && Matches(user, attempt.password)) {
    return IssueToken(*policy, user,
                      control_->clock().WallNow() +
                          std::chrono::duration_cast<std::chrono::microseconds>(token_lifetime_));
  }
  CountFailure(attempt, guess);
  return WrongLogin();
}

void Passwords::Finish(const Attempt& attempt, StatusOr<std::string> token, LoggedIn done) {
  // An unknown name may be a password that was typed into the wrong field.
  const bool exists = FindUser(*control_->policy(), attempt.user) != nullptr;
  control_->audit().Record({.kind = AuditEvent::Kind::kLogin,
                            .user = exists ? attempt.user : std::string_view(),
                            .address = attempt.address,
                            .action = attempt.action,
                            .outcome = token.status()});
  done(std::move(token));
}

void Passwords::Hash(std::string password, const std::string& address,
                     UniqueFunction<void(StatusOr<internal::PasswordHash>)> done) {
  const Status allowed =
      password.size() > kLoginPasswordBytesMax ? CheckNewPassword(password) : Status();
  StatusOr<Slot> place = allowed.ok() ? Enqueue(address) : allowed;
  if (!place.ok()) return done(place.status());
  strand_->Post([this, place = *std::move(place), password = std::move(password),
                 done = std::move(done)]() mutable {
    if (stopping_) return done(HashingStopped());
    const AccessControl::Options& options = control_->options();
    done(options.etcd_rules ? HashPasswordForEtcd(password, options.bcrypt_cost)
                            : HashPassword(password));
  });
}

}  // namespace flotilla::auth
