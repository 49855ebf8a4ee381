// AccessControl: applies this node's copy of the policy to its callers (node/auth/README.md).
//
// It confirms the copy with the directory's leader several times a second, and tells open streams
// about their losses. Any thread. Stop the executor before destroying it.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/executor.h"
#include "base/mutex.h"
#include "node/auth/policy_seed.h"
#include "server/auth/audit_log.h"
#include "server/auth/caller.h"
#include "server/auth/keyed_buckets.h"
#include "server/auth/token_extensions.h"
#include "shard/directory/image.h"

namespace flotilla::auth {

class AccessControl {
 public:
  struct Options {
    // The node requires TLS, as every node of a cluster with authentication must.
    bool tls = false;
    // Zero means no bound.
    Duration staleness_max = std::chrono::seconds(1);
    // For users other than `root` that have none of their own.
    Limits limits = {};
    // As in etcd, credentials are accepted without TLS, and a node serves nobody after its start
    // until it has reached the directory's leader.
    bool etcd_rules = false;
    // For new passwords under those rules.
    unsigned bcrypt_cost = 10;
    // A cluster without a policy gets one with authentication on, which this node enforces at once.
    bool on_by_default = false;
    bool certificates_name_users = true;
    // See Credentials::extends_token.
    Duration token_lifetime = std::chrono::hours(1);
  };
  // The pointers outlive this object. The functions are those of Node.
  struct World {
    Executor* executor = nullptr;
    const Clock* clock = nullptr;
    AuditLog* audit = nullptr;
    std::function<std::shared_ptr<const DirectoryImage>()> directory;
    std::function<void(MonoTime, UniqueFunction<void(Status)>)> refresh;
    // Only with `on_by_default`: stores the first policy, unless there is one by then.
    std::function<void(PolicySeed, MonoTime deadline, Closure done)> store_seed = nullptr;
  };
  AccessControl(const Options& options, World world);

  const Options& options() const { return options_; }
  bool AcceptsCredentials(bool tls) const { return tls || options_.etcd_rules; }
  // BAD_REQUEST unless authentication may be turned on through this node.
  Status CheckMayEnable() const;

  // Begins to confirm the policy. Call it once the node has started.
  void Start();

  // Whether calls need credentials. After its start, a node with TLS assumes so until it knows the
  // policy.
  bool enforced();
  // False while such a node does not know it.
  bool known();
  // Whether the node can serve keys to every user.
  bool ready();
  // Never null.
  std::shared_ptr<const Policy> policy();

  // The basis of the cluster's first policy, with a new key for tokens.
  PolicySeed NewSeed() const;

  // Invalid credentials give a caller without a user. `action` must be a literal.
  std::shared_ptr<Caller> Identify(Credentials credentials, std::string_view action);
  // Brings the policy up to date if it can within half a second, then runs `done` on any thread.
  void CatchUp(Closure done);

  // For Caller.
  // Counts a call without valid credentials. False if its host sends too many.
  bool CountAnonymous(const std::string& address);
  Standing StandingOf(const Caller::Identity& identity);
  void AddStream(std::weak_ptr<Caller> caller);
  AuditLog& audit() const { return *world_.audit; }
  const Clock& clock() const { return *world_.clock; }

 private:
  Caller::Identity IdentityOfToken(const std::string& token, bool extend);
  void Follow() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  bool Stale() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  std::shared_ptr<const Account> AccountOf(const std::string& name)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Confirm(Duration timeout, Closure done);
  void Tick();
  void StoreDefault();
  void ReviewStreams();

  const Options options_;
  const World world_;
  const std::unique_ptr<Strand> strand_;
  std::atomic<bool> storing_default_ = false;

  Mutex mutex_;
  std::shared_ptr<const Policy> policy_ ABSL_GUARDED_BY(mutex_);
  bool known_ ABSL_GUARDED_BY(mutex_);
  // The copy has every change that was committed before this time.
  MonoTime confirmed_ ABSL_GUARDED_BY(mutex_) = MonoTime::min();
  // Only the users that have called since the policy changed.
  std::map<std::string, std::shared_ptr<const Account>> accounts_ ABSL_GUARDED_BY(mutex_);
  std::map<std::string, std::shared_ptr<Usage>> usage_ ABSL_GUARDED_BY(mutex_);
  KeyedBuckets anonymous_ ABSL_GUARDED_BY(mutex_){{.per_second = 50, .burst = 500}};
  TokenExtensions extensions_ ABSL_GUARDED_BY(mutex_);
  std::vector<std::weak_ptr<Caller>> streams_ ABSL_GUARDED_BY(mutex_);
  // How many of `streams_`, from its front, were reviewed under this policy.
  std::size_t reviewed_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace flotilla::auth
