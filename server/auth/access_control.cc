#include "server/auth/access_control.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "absl/strings/escaping.h"
#include "base/planted.h"
#include "server/auth/secrets.h"

namespace flotilla::auth {
namespace {

constexpr Duration kPolicyTick = std::chrono::milliseconds(100);
constexpr Duration kConfirmationTimeout = std::chrono::seconds(2);
constexpr Duration kCatchUpTimeout = std::chrono::milliseconds(500);

Status NotAuthenticated(std::string_view message) {
  return Error(Reason::kUnauthenticated, message);
}

// A new node replays the directory's log, and a restarted one may have lost its end. Both can thus
// see authentication off although it is on. A copy in which it is on is safe, as it goes stale.
bool CanTrustAtStart(const AccessControl::Options& options, const DirectoryImage& copy) {
  if (options.etcd_rules) return false;
  if (!options.tls) return true;
  if (copy.shards().empty()) return false;
  return (copy.access() != nullptr && copy.access()->enabled()) ||
         copy.cluster_version() < kAccessVersion || options.staleness_max == Duration::zero();
}

std::shared_ptr<const Policy> InitialPolicy(const AccessControl::Options& options) {
  auto policy = std::make_shared<Policy>();
  policy->set_enabled(options.on_by_default);
  return policy;
}

}  // namespace

AccessControl::AccessControl(const Options& options, World world)
    : options_(options),
      world_(std::move(world)),
      strand_(world_.executor->NewStrand("access")),
      policy_(InitialPolicy(options)),
      known_(CanTrustAtStart(options, *world_.directory())) {}

void AccessControl::Start() {
  strand_->Post([this] { Tick(); });
}

void AccessControl::Follow() {
  const std::shared_ptr<const DirectoryImage> image = world_.directory();
  if (image->access() == nullptr || image->access() == policy_) return;
  policy_ = image->access();
  accounts_.clear();
  const Policy& policy = *policy_;
  std::erase_if(usage_, [&](const auto& one) { return FindUser(policy, one.first) == nullptr; });
  reviewed_ = 0;
}

bool AccessControl::Stale() const {
  if (Planted(Plant::kStaleAccessServed) || options_.staleness_max == Duration::zero()) {
    return false;
  }
  return confirmed_ < world_.clock->Now() - options_.staleness_max;
}

bool AccessControl::enforced() {
  const MutexLock lock(mutex_);
  Follow();
  return !known_ || policy_->enabled();
}

bool AccessControl::known() {
  const MutexLock lock(mutex_);
  return known_;
}

bool AccessControl::ready() {
  const MutexLock lock(mutex_);
  Follow();
  // The first policy is not stored yet.
  if (options_.on_by_default && policy_->token_key().empty()) return false;
  return known_ && !(policy_->enabled() && Stale());
}

std::shared_ptr<const Policy> AccessControl::policy() {
  const MutexLock lock(mutex_);
  Follow();
  return policy_;
}

PolicySeed AccessControl::NewSeed() const {
  return {.token_key = NewSecret(), .enabled = options_.on_by_default};
}

Status AccessControl::CheckMayEnable() const {
  if (options_.tls || options_.etcd_rules) return absl::OkStatus();
  return Error(Reason::kBadRequest,
               "this node accepts plaintext, so a client could impersonate a node: restart all "
               "nodes with --tls-mode require first, or accept that with --auth-rules etcd");
}

Caller::Identity AccessControl::IdentityOfToken(const std::string& token, bool extend) {
  const std::shared_ptr<const Policy> current = policy();
  std::chrono::microseconds now = world_.clock->WallNow();
  if (extend) {
    const MutexLock lock(mutex_);
    if (extensions_.Covers(token, world_.clock->Now())) now = std::chrono::microseconds::min();
  }
  const auto user = VerifyToken(*current, token, now);
  if (!user.ok()) return {.refusal = user.status()};
  if (extend) {
    const MutexLock lock(mutex_);
    extensions_.Extend(token, world_.clock->Now(), options_.token_lifetime);
  }
  return {.user = (*user)->name(), .salt = (*user)->password().salt()};
}

std::shared_ptr<Caller> AccessControl::Identify(Credentials credentials, std::string_view action) {
  Caller::Identity identity;
  if (!AcceptsCredentials(credentials.tls)) {
    identity.refusal = NotAuthenticated(
        "this needs credentials, which are accepted only over TLS, or by nodes that run with "
        "--auth-rules etcd");
  } else if (credentials.token) {
    identity = IdentityOfToken(*credentials.token, credentials.extends_token);
  } else if (!credentials.common_name.empty() && options_.certificates_name_users) {
    identity.user = std::move(credentials.common_name);
  } else {
    identity.refusal = NotAuthenticated("this needs a client certificate, or a user and password");
  }
  return std::make_shared<Caller>(this, std::move(identity), std::move(credentials.address),
                                  action);
}

std::shared_ptr<const Account> AccessControl::AccountOf(const std::string& name) {
  if (const auto found = accounts_.find(name); found != accounts_.end()) return found->second;
  const internal::StoredUser* const user = FindUser(*policy_, name);
  if (user == nullptr) return nullptr;
  Limits limits = name == kRootUser ? Limits() : options_.limits;
  if (user->has_requests_per_second()) limits.requests_per_second = user->requests_per_second();
  if (user->has_streams()) limits.streams = user->streams();
  if (user->has_transactions()) limits.transactions = user->transactions();
  std::shared_ptr<Usage>& usage = usage_[name];
  if (usage == nullptr) usage = std::make_shared<Usage>();
  return accounts_[name] =
             std::make_shared<const Account>(*user, Rights(*policy_, *user), limits, usage);
}

Standing AccessControl::StandingOf(const Caller::Identity& identity) {
  const MutexLock lock(mutex_);
  Follow();
  Standing standing{.enforced = !known_ || policy_->enabled(), .refusal = identity.refusal};
  // No change of the policy can take anything from the certificate of `root`.
  const bool irrevocable = identity.user == kRootUser && !identity.salt;
  if (!known_ && !irrevocable) {
    standing.refusal = Error(Reason::kNotReady,
                             "this node has not reached the directory's leader since it started, "
                             "and until then serves only root's certificate: try another node");
    return standing;
  }
  if (identity.user.empty()) return standing;
  standing.stale = !irrevocable && standing.enforced && Stale();
  standing.account = AccountOf(identity.user);
  if (standing.account == nullptr) {
    standing.refusal = NotAuthenticated(
        fmt::format("there is no user {}", absl::CHexEscape(identity.user.substr(0, 64))));
  } else if (identity.salt && *identity.salt != standing.account->user.password().salt()) {
    standing.account = nullptr;
    standing.refusal = NotAuthenticated("the user's password has changed: log in again");
  }
  return standing;
}

bool AccessControl::CountAnonymous(const std::string& address) {
  const MutexLock lock(mutex_);
  return !known_ || anonymous_.Take(HostPart(address), world_.clock->Now());
}

void AccessControl::AddStream(std::weak_ptr<Caller> caller) {
  const MutexLock lock(mutex_);
  streams_.push_back(std::move(caller));
}

void AccessControl::CatchUp(Closure done) { Confirm(kCatchUpTimeout, std::move(done)); }

void AccessControl::Confirm(Duration timeout, Closure done) {
  const MonoTime asked = world_.clock->Now();
  world_.refresh(asked + timeout,
                 [this, asked, done = std::move(done)](const Status& status) mutable {
                   if (status.ok()) {
                     const MutexLock lock(mutex_);
                     known_ = true;
                     confirmed_ = std::max(confirmed_, asked);
                   }
                   done();
                 });
}

void AccessControl::Tick() {
  // Confirming begins with the first user, so that turning authentication on refuses nobody.
  if (enforced() || !policy()->users().empty()) Confirm(kConfirmationTimeout, [] {});
  if (options_.on_by_default) StoreDefault();
  ReviewStreams();
  world_.audit->ReportSuppressed();
  strand_->After(kPolicyTick, [this] { Tick(); });
}

// The cluster must stay closed if the node is restarted without the option.
void AccessControl::StoreDefault() {
  const std::shared_ptr<const DirectoryImage> image = world_.directory();
  if (!known() || image->access() != nullptr || image->cluster_version() < kAccessVersion ||
      storing_default_.exchange(true)) {
    return;
  }
  world_.store_seed(NewSeed(), world_.clock->Now() + kConfirmationTimeout,
                    [this] { storing_default_ = false; });
}

void AccessControl::ReviewStreams() {
  std::vector<std::weak_ptr<Caller>> due;
  {
    const MutexLock lock(mutex_);
    Follow();
    if (reviewed_ == streams_.size()) return;
    due.assign(streams_.begin() + static_cast<std::ptrdiff_t>(reviewed_), streams_.end());
    std::erase_if(streams_, [](const std::weak_ptr<Caller>& one) { return one.expired(); });
    reviewed_ = streams_.size();
  }
  for (const std::weak_ptr<Caller>& one : due) {
    if (const std::shared_ptr<Caller> caller = one.lock()) caller->Review();
  }
}

}  // namespace flotilla::auth
