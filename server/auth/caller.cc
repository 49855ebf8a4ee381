#include "server/auth/caller.h"

#include <fmt/format.h>

#include <utility>

#include "absl/strings/escaping.h"
#include "base/planted.h"
#include "server/auth/access_control.h"

namespace flotilla::auth {
namespace {

constexpr std::string_view kPermissionNames[] = {"read", "write", "admin"};
constexpr double kBorrowedSecondsMax = 10;
constexpr std::size_t kDeniedKeyBytesShown = 128;

std::string ShowDenied(std::string_view text) {
  return absl::CHexEscape(std::string(text.substr(0, kDeniedKeyBytesShown))) +
         (text.size() > kDeniedKeyBytesShown ? "..." : "");
}

std::string_view VerbOf(Permission permission) {
  if (permission == Permission::kRead) return "read";
  return permission == Permission::kWrite ? "write" : "administer";
}

std::string_view OrDefault(std::string_view keyspace) {
  return keyspace.empty() ? "default" : keyspace;
}

const Rights& RightsOf(const Standing& standing) {
  static const Rights* const none = new Rights(Policy(), internal::StoredUser());
  if (!standing.enforced) return Rights::OfRoot();
  return standing.account ? standing.account->rights : *none;
}

}  // namespace

const Rights& Permit::rights() const { return RightsOf(standing_); }

Status Permit::Record(Status refusal, std::string_view keyspace,
                      std::optional<std::string_view> key, std::string_view permission) const {
  caller_->control().audit().Record({.user = caller_->identity().user,
                                     .address = caller_->address(),
                                     .action = caller_->action(),
                                     .outcome = refusal,
                                     .keyspace = keyspace,
                                     .key = key,
                                     .permission = permission});
  return refusal;
}

Status Permit::CountRequest(bool may_borrow) const {
  if (!enforced()) return absl::OkStatus();
  if (!standing_.account) return Deny("call");
  const Account& account = *standing_.account;
  if (account.limits.requests_per_second == 0) return absl::OkStatus();
  const auto per_second = static_cast<double>(account.limits.requests_per_second);
  const TokenBucket::Rate rate{per_second,
                               may_borrow ? per_second * kBorrowedSecondsMax : per_second};
  {
    Usage& usage = *account.usage;
    const MutexLock lock(usage.mutex);
    if (usage.requests.Take(rate, caller_->control().clock().Now())) return absl::OkStatus();
  }
  return Record(Error(Reason::kLimitExceeded,
                      fmt::format("user {} may send {} requests per second to this node: slow down",
                                  account.user.name(), account.limits.requests_per_second)));
}

Status Permit::CheckCurrent() const {
  if (!enforced()) return absl::OkStatus();
  if (!standing_.account) return Record(standing_.refusal);
  if (!standing_.stale) return absl::OkStatus();
  return Error(Reason::kNoQuorum,
               "this node cannot confirm the user's rights, because it does not reach the "
               "directory's leader: try another node");
}

StatusOr<Slot> Permit::Open(std::atomic<std::uint32_t> Usage::* count,
                            std::uint32_t Limits::* limit, std::string_view what) const {
  if (!standing_.account) return Slot();
  const Account& account = *standing_.account;
  const std::uint32_t before = ((*account.usage).*count)++;
  Slot slot(nullptr, [usage = account.usage, count](void*) { --((*usage).*count); });
  const std::uint32_t most = account.limits.*limit;
  if (!enforced() || most == 0 || before < most) return slot;
  return Record(Error(Reason::kLimitExceeded,
                      fmt::format("user {} has reached its limit of {} for open {} on this node",
                                  account.user.name(), most, what)));
}

StatusOr<Slot> Permit::OpenStream() const {
  return Open(&Usage::streams, &Limits::streams, "streams");
}

StatusOr<Slot> Permit::OpenTransaction() const {
  return Open(&Usage::transactions, &Limits::transactions, "transactions");
}

Status Permit::Deny(std::string_view what, std::string_view keyspace,
                    std::optional<std::string_view> key, std::string_view permission) const {
  if (!standing_.account) {
    if (ReasonOf(standing_.refusal) == Reason::kNotReady) return standing_.refusal;
    return Record(caller_->control().CountAnonymous(caller_->address())
                      ? standing_.refusal
                      : Error(Reason::kLimitExceeded,
                              "this host sends too many calls without valid credentials"));
  }
  return Record(Error(Reason::kPermissionDenied,
                      fmt::format("user {} may not {}", standing_.account->user.name(), what)),
                keyspace, key, permission);
}

Status Permit::CheckKey(Permission permission, std::string_view keyspace,
                        std::string_view key) const {
  if (rights().Keys(keyspace, permission).Contains(key)) return absl::OkStatus();
  return Deny(fmt::format("{} key `{}` in keyspace {}", VerbOf(permission), ShowDenied(key),
                          ShowDenied(OrDefault(keyspace))),
              OrDefault(keyspace), key, kPermissionNames[static_cast<std::size_t>(permission)]);
}

Status Permit::CheckRange(Permission permission, std::string_view keyspace, std::string_view start,
                          std::string_view end) const {
  if (rights().Keys(keyspace, permission).Covers(start, end)) return absl::OkStatus();
  const std::string range =
      start.empty() && end.empty()
          ? "all of"
          : fmt::format("all keys from `{}` to {} in", ShowDenied(start),
                        end.empty() ? "the end" : fmt::format("`{}`", ShowDenied(end)));
  return Deny(
      fmt::format("{} {} keyspace {}", VerbOf(permission), range, ShowDenied(OrDefault(keyspace))),
      OrDefault(keyspace), start, kPermissionNames[static_cast<std::size_t>(permission)]);
}

Status Permit::CheckSees(std::string_view keyspace) const {
  if (rights().Sees(keyspace)) return absl::OkStatus();
  return Deny("use keyspace " + ShowDenied(OrDefault(keyspace)), OrDefault(keyspace));
}

Status Permit::Redact(Status error) const {
  if (error.ok() || rights().ReadsEverything()) return error;
  const Reason reason = ReasonOf(error);
  ErrorMetadata metadata = MetadataOf(error);
  const std::size_t keys = metadata.erase("key") +
                           metadata.erase(std::string(kRangeStartMetadata)) +
                           metadata.erase(std::string(kRangeEndMetadata));
  // An error that wraps another may quote it in its message alone.
  const bool may_quote = reason == Reason::kDeadlock || reason == Reason::kTxnConflict ||
                         reason == Reason::kLockTimeout || reason == Reason::kWrongShard ||
                         reason == Reason::kOutcomeUnknown || reason == Reason::kDeadlineExceeded ||
                         reason == Reason::kDataDamaged || reason == Reason::kInternal;
  return keys > 0 || may_quote ? Error(reason, InfoOf(reason).meaning, metadata) : error;
}

Caller::Caller(AccessControl* control, Identity identity, std::string address,
               std::string_view action)
    : control_(control),
      identity_(std::move(identity)),
      address_(std::move(address)),
      action_(action) {}

Permit Caller::permit() const {
  const MutexLock lock(seen_mutex_);
  if (Planted(Plant::kStreamKeepsRights) && seen_) return {shared_from_this(), *seen_};
  Standing now = control_->StandingOf(identity_);
  if (seen_) {
    const bool changed = seen_->account != now.account || seen_->enforced != now.enforced;
    const bool lost =
        changed && ((now.enforced && !now.account) || !RightsOf(now).Includes(RightsOf(*seen_)));
    now.losses = seen_->losses + (lost ? 1 : 0);
  }
  seen_ = now;
  return {shared_from_this(), std::move(now)};
}

void Caller::Monitor(Slot stream, OnLoss on_loss) {
  {
    const MutexLock lock(mutex_);
    stream_ = std::move(stream);
    on_loss_ = std::move(on_loss);
  }
  control_->AddStream(weak_from_this());
}

void Caller::Close() {
  const MutexLock lock(mutex_);
  on_loss_ = nullptr;
  stream_ = nullptr;
}

void Caller::Review() {
  const Permit now = permit();
  const MutexLock lock(mutex_);
  if (std::exchange(losses_reported_, now.standing().losses) == now.standing().losses) return;
  if (on_loss_) on_loss_(now);
}

}  // namespace flotilla::auth
