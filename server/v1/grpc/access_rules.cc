#include "server/v1/grpc/access_rules.h"

#include <google/protobuf/descriptor.h>

#include <string>
#include <unordered_map>

#include "base/check.h"

namespace flotilla {
namespace {

constexpr AccessRule kAccessRules[] = {
    {"KV.Get", Need::kAnyRight, AccessRule::Kind::kData},
    {"KV.BatchGet", Need::kAnyRight, AccessRule::Kind::kData},
    {"KV.Put", Need::kAnyRight, AccessRule::Kind::kData},
    {"KV.Delete", Need::kAnyRight, AccessRule::Kind::kData},
    {"KV.DeleteRange", Need::kAnyRight, AccessRule::Kind::kData},
    {"KV.CompareAndSet", Need::kAnyRight, AccessRule::Kind::kData},
    {"KV.Batch", Need::kAnyRight, AccessRule::Kind::kData},
    {"KV.Aggregate", Need::kAnyRight, AccessRule::Kind::kData},
    {"KV.History", Need::kAnyRight, AccessRule::Kind::kData},
    {"KV.Scan", Need::kAnyRight, AccessRule::Kind::kData},
    {"KV.Pipeline", Need::kAnyRight, AccessRule::Kind::kData},

    {"Transactions.Transact", Need::kAnyRight, AccessRule::Kind::kData},
    {"Transactions.Execute", Need::kAnyRight, AccessRule::Kind::kData},
    {"Transactions.List", Need::kMonitor},
    {"Transactions.Abort", Need::kAdmin, AccessRule::Kind::kChange},
    {"Transactions.ListLocks", Need::kMonitorOrAdminGrant},
    {"Transactions.ListDeadlocks", Need::kMonitorOrAdminGrant},

    {"Watches.Watch", Need::kAnyRight, AccessRule::Kind::kData},
    {"Leases.Grant", Need::kAnyRight, AccessRule::Kind::kData},
    {"Leases.KeepAlive", Need::kAnyRight, AccessRule::Kind::kData},
    {"Leases.Revoke", Need::kAnyRight, AccessRule::Kind::kData},
    {"Leases.Inspect", Need::kAnyRight, AccessRule::Kind::kData},
    {"Leases.List", Need::kAnyRight, AccessRule::Kind::kData},
    {"Locks.Acquire", Need::kAnyRight, AccessRule::Kind::kData},
    {"Locks.Release", Need::kAnyRight, AccessRule::Kind::kData},
    {"Locks.Describe", Need::kAnyRight, AccessRule::Kind::kData},

    {"Cluster.Status", Need::kMonitor},
    {"Cluster.ListNodes", Need::kAnyRight},
    {"Cluster.VacuumStatus", Need::kMonitor},
    {"Cluster.GetUpgradeStatus", Need::kMonitor},
    {"Cluster.ListLostWrites", Need::kMonitorOrAdminGrant},
    {"Cluster.ReadLostWrites", Need::kAdminGrant},
    {"Cluster.AddReplica", Need::kAdmin, AccessRule::Kind::kChange},
    {"Cluster.RemoveReplica", Need::kAdmin, AccessRule::Kind::kChange},
    {"Cluster.PromoteReplica", Need::kAdmin, AccessRule::Kind::kChange},
    {"Cluster.TransferLeadership", Need::kAdmin, AccessRule::Kind::kChange},
    {"Cluster.SetReplication", Need::kAdmin, AccessRule::Kind::kChange},
    {"Cluster.TriggerSnapshot", Need::kAdmin, AccessRule::Kind::kChange},
    {"Cluster.VacuumRun", Need::kAdmin, AccessRule::Kind::kChange},
    {"Cluster.DiscardLostWrites", Need::kAdmin, AccessRule::Kind::kChange},
    {"Cluster.DrainNode", Need::kAdmin, AccessRule::Kind::kChange},
    {"Cluster.DecommissionNode", Need::kAdmin, AccessRule::Kind::kChange},
    {"Cluster.FinalizeUpgrade", Need::kAdmin, AccessRule::Kind::kChange},
    {"Cluster.Recover", Need::kAdmin, AccessRule::Kind::kChange},

    {"Directory.ListKeyspaces", Need::kAnyRight},
    {"Directory.ListShards", Need::kAnyRight},
    {"Directory.LocateKey", Need::kAnyRight},
    {"Directory.WatchDirectory", Need::kAnyRight},
    {"Directory.GetTimestamp", Need::kAnyRight},
    {"Directory.CreateKeyspace", Need::kAdminGrant, AccessRule::Kind::kChange},
    {"Directory.AlterKeyspace", Need::kAdminGrant, AccessRule::Kind::kChange},
    {"Directory.UndropKeyspace", Need::kAdminGrant, AccessRule::Kind::kChange},
    {"Directory.DropKeyspace", Need::kAdminGrant, AccessRule::Kind::kChange},
    {"Directory.SplitShard", Need::kAdmin, AccessRule::Kind::kChange},
    {"Directory.MergeShards", Need::kAdmin, AccessRule::Kind::kChange},
    {"Directory.MoveReplica", Need::kAdmin, AccessRule::Kind::kChange},
    {"Directory.UnpinShard", Need::kAdmin, AccessRule::Kind::kChange},
    {"Directory.ListJobs", Need::kMonitorOrAdminGrant},
    {"Directory.WatchJobs", Need::kMonitorOrAdminGrant},
    {"Directory.CancelJob", Need::kBackup, AccessRule::Kind::kChange},

    {"Backups.Run", Need::kBackup, AccessRule::Kind::kChange},

    {"Verification.VerifyShard", Need::kAdmin},

    {"Diagnostics.Diagnose", Need::kMonitor},
    {"Diagnostics.DescribeNode", Need::kMonitor},

    {"Auth.Login", Need::kNothing},
    {"Auth.GetAuthStatus", Need::kNothing},
    {"Auth.SetPassword", Need::kAccount, AccessRule::Kind::kChange},
    {"Auth.ListUsers", Need::kSecurityAdmin},
    {"Auth.ListRoles", Need::kSecurityAdmin},
    {"Auth.SetAuthEnabled", Need::kSecurityAdmin, AccessRule::Kind::kChange},
    {"Auth.CreateUser", Need::kSecurityAdmin, AccessRule::Kind::kChange},
    {"Auth.AlterUser", Need::kSecurityAdmin, AccessRule::Kind::kChange},
    {"Auth.DeleteUser", Need::kSecurityAdmin, AccessRule::Kind::kChange},
    {"Auth.CreateRole", Need::kSecurityAdmin, AccessRule::Kind::kChange},
    {"Auth.AlterRole", Need::kSecurityAdmin, AccessRule::Kind::kChange},
    {"Auth.DeleteRole", Need::kSecurityAdmin, AccessRule::Kind::kChange},
    {"Auth.ListTenants", Need::kMonitor},
    {"Auth.CreateTenant", Need::kSecurityAdmin, AccessRule::Kind::kChange},
    {"Auth.DropTenant", Need::kSecurityAdmin, AccessRule::Kind::kChange},
    {"Auth.ImportEtcdUsers", Need::kEtcdSecurityAdmin, AccessRule::Kind::kChange},
};

}  // namespace

const AccessRule* RuleFor(const google::protobuf::Descriptor* request) {
  static const auto* const by_request = [] {
    auto* const rules = new std::unordered_map<const google::protobuf::Descriptor*, AccessRule>();
    for (const AccessRule& rule : kAccessRules) {
      const google::protobuf::MethodDescriptor* const method =
          google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(
              "flotilla.v1." + std::string(rule.method));
      // A program that does not link a service has no descriptor of it.
      if (method == nullptr) continue;
      CHECK(rules->emplace(method->input_type(), rule).second) << "RPCs share a request message";
    }
    return rules;
  }();
  const auto found = by_request->find(request);
  return found == by_request->end() ? nullptr : &found->second;
}

bool Satisfies(const auth::Rights& rights, Need need) {
  switch (need) {
    case Need::kNothing:
    case Need::kAccount:
      return true;
    case Need::kAnyRight:
      return rights.tenant().empty() &&
             (rights.monitor() || rights.HasAny(auth::Permission::kRead) ||
              rights.HasAny(auth::Permission::kWrite));
    case Need::kAdminGrant:
      return rights.HasAny(auth::Permission::kAdmin);
    case Need::kMonitorOrAdminGrant:
      return rights.monitor() || rights.HasAny(auth::Permission::kAdmin);
    case Need::kMonitor:
      return rights.monitor();
    case Need::kBackup:
      return rights.backup();
    case Need::kAdmin:
    case Need::kSecurityAdmin:
    case Need::kEtcdSecurityAdmin:
      break;
  }
  return rights.admin();
}

std::string_view Describe(Need need) {
  switch (need) {
    case Need::kNothing:
    case Need::kAccount:
    case Need::kAnyRight:
      return "a role with a grant";
    case Need::kAdminGrant:
      return "admin permission";
    case Need::kMonitorOrAdminGrant:
    case Need::kMonitor:
      return "the role monitor";
    case Need::kBackup:
      return "the role backup";
    case Need::kAdmin:
    case Need::kSecurityAdmin:
    case Need::kEtcdSecurityAdmin:
      break;
  }
  return "the role admin";
}

}  // namespace flotilla
