// Caller: the identity behind one call or stream. Permit: what it may do at one moment.
//
// A front end takes a permit for each message, and checks each request against it. Every refusal
// goes to the audit log. Any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/mutex.h"
#include "base/status.h"
#include "server/auth/account.h"

namespace flotilla::auth {

class AccessControl;
class Caller;

// What a call has presented.
struct Credentials {
  // HOST:PORT of the client.
  std::string address = {};
  bool tls = false;
  // The name in the client certificate, which the handshake has verified.
  std::string common_name = {};
  std::optional<std::string> token = {};
  // Each use of the token makes it valid for another lifetime on this node.
  bool extends_token = false;
};

// What the current policy says about a caller.
struct Standing {
  // False while authentication is off.
  bool enforced = false;
  // Null if the caller has no valid credentials, and `refusal` then says why.
  std::shared_ptr<const Account> account = nullptr;
  Status refusal = {};
  // The node's copy of the policy may be older than --auth-staleness.
  bool stale = false;
  // How often the caller has lost a right or its credentials so far.
  std::uint64_t losses = 0;
};

class Permit {
 public:
  // It allows everything, as a permit does while authentication is off.
  Permit() = default;
  Permit(std::shared_ptr<const Caller> caller, Standing standing)
      : caller_(std::move(caller)), standing_(std::move(standing)) {}

  const Standing& standing() const { return standing_; }
  bool enforced() const { return standing_.enforced; }
  // The permit as it would be with authentication on. Managing users always needs that.
  Permit Enforced() const {
    Permit permit = *this;
    permit.standing_.enforced = true;
    return permit;
  }
  // No rights if the credentials are invalid.
  const Rights& rights() const;

  // Counts a request: UNAUTHENTICATED or LIMIT_EXCEEDED. A step of an open transaction may borrow
  // from later seconds, because refusing it would waste the earlier steps.
  Status CountRequest(bool may_borrow = false) const;
  // UNAUTHENTICATED, or NO_QUORUM if the policy is too old to serve keys by.
  Status CheckCurrent() const;
  StatusOr<Slot> OpenStream() const;
  StatusOr<Slot> OpenTransaction() const;

  // These three return PERMISSION_DENIED.
  Status CheckKey(Permission permission, std::string_view keyspace, std::string_view key) const;
  Status CheckRange(Permission permission, std::string_view keyspace, std::string_view start,
                    std::string_view end) const;
  Status CheckSees(std::string_view keyspace) const;
  // Records and returns PERMISSION_DENIED. `what` continues "user U may not".
  Status Deny(std::string_view what, std::string_view keyspace = {},
              std::optional<std::string_view> key = {}, std::string_view permission = {}) const;

  // Errors about locks and shards name keys of other users. This removes them.
  Status Redact(Status error) const;

 private:
  StatusOr<Slot> Open(std::atomic<std::uint32_t> Usage::* count, std::uint32_t Limits::* limit,
                      std::string_view what) const;
  Status Record(Status refusal, std::string_view keyspace = {},
                std::optional<std::string_view> key = {}, std::string_view permission = {}) const;

  std::shared_ptr<const Caller> caller_;
  Standing standing_;
};

// AccessControl::Identify() makes it.
class Caller : public std::enable_shared_from_this<Caller> {
 public:
  struct Identity {
    // Empty if the credentials name nobody, and `refusal` then says why.
    std::string user = {};
    Status refusal = {};
    // If the caller has come with a token: the salt of the password that it was issued for.
    std::optional<std::string> salt = {};
  };
  // `control` and `action` outlive the caller's use.
  Caller(AccessControl* control, Identity identity, std::string address, std::string_view action);

  Permit permit() const;
  const Identity& identity() const { return identity_; }
  const std::string& address() const { return address_; }
  std::string_view action() const { return action_; }
  AccessControl& control() const { return *control_; }

  // For a stream. Soon after the caller has lost a right or its credentials, `on_loss` runs on the
  // control's strand. It runs again after further losses.
  using OnLoss = std::function<void(const Permit&)>;
  void Monitor(Slot stream, OnLoss on_loss);
  // Releases the stream's slot. `on_loss` is not running when this returns, and never runs again.
  void Close();
  // Runs `on_loss` if there is a reason to. AccessControl calls it after a change of the policy.
  void Review();

 private:
  AccessControl* const control_;
  const Identity identity_;
  const std::string address_;
  const std::string_view action_;

  Mutex mutex_;  // held while `on_loss_` runs
  OnLoss on_loss_ ABSL_GUARDED_BY(mutex_);
  Slot stream_ ABSL_GUARDED_BY(mutex_);
  std::uint64_t losses_reported_ ABSL_GUARDED_BY(mutex_) = 0;

  // Each permit is compared with the one before, so a right that came and went is noticed too.
  mutable Mutex seen_mutex_;
  mutable std::optional<Standing> seen_ ABSL_GUARDED_BY(seen_mutex_);
};

// A null caller stands for a front end without access control.
inline Permit PermitOf(const std::shared_ptr<Caller>& caller) {
  return caller == nullptr ? Permit() : caller->permit();
}

}  // namespace flotilla::auth
