// Cluster versions. The active cluster version decides what nodes may store and send; each binary
// supports a range of them. docs/upgrades.md lists what each version adds.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/strong.h"
#include "base/types.h"

namespace flotilla {

using ClusterVersion = Strong<struct ClusterVersionTag, std::uint32_t>;

// The version of release 0.1.0. A directory without a version row is at this version.
inline constexpr ClusterVersion kFirstClusterVersion{1};
// Nodes accept messages only from verified incarnations, and relay messages around broken links.
inline constexpr ClusterVersion kVerifiedPeersVersion{2};
// Directory rows and the bodies of most peer calls are Protocol Buffers messages.
inline constexpr ClusterVersion kProtobufVersion{3};
// Backup and restore: their jobs, exports and ingestions.
inline constexpr ClusterVersion kBackupVersion{4};
// Comparison of replicas, and recovery from the loss of a majority.
inline constexpr ClusterVersion kRecoveryVersion{5};
// Users and roles.
inline constexpr ClusterVersion kAccessVersion{6};
// Large values are stored in rows of their own.
inline constexpr ClusterVersion kSeparateValuesVersion{7};
// Watches, leases and locks.
inline constexpr ClusterVersion kFeedVersion{8};
// Keyspaces with revisions, and leases with chosen ids.
inline constexpr ClusterVersion kRevisionsVersion{9};
// Branching commands, and prepares that do not wait for locks.
inline constexpr ClusterVersion kBranchesVersion{10};
// Commands that attach keys to leases, or keep their values or leases. Summaries of deletions, and
// the handover of the timestamp window.
inline constexpr ClusterVersion kLeasedPutsVersion{11};
// Combined commits, and the release of parts before their transaction is decided.
inline constexpr ClusterVersion kCombinedCommitsVersion{12};
// Renewals of leases in memory, and timestamps for idle watches.
inline constexpr ClusterVersion kMemoryRenewalsVersion{13};
// Backups and restores of versions and leases, retained and replaced keyspaces, and gaps of
// timestamps.
inline constexpr ClusterVersion kWholeBackupsVersion{14};
// Forwarded reads carry the Raft term of their sender.
inline constexpr ClusterVersion kForwardedTermsVersion{14};
// Delegated writes, lookups of session results, and lock requests that wait only for intents.
inline constexpr ClusterVersion kDelegationVersion{15};
// Log entries without a timestamp, and commands with more predicates than a result reports.
inline constexpr ClusterVersion kUntimedEntriesVersion{16};
inline constexpr ClusterVersion kManyPredicatesVersion{16};
// Replicas of keyspaces with revisions keep an index of their versions.
inline constexpr ClusterVersion kIndexVersion{17};
// A follower can ask for the index from which it may read at a timestamp.
inline constexpr ClusterVersion kSnapshotIndexVersion{18};
// The directory's roster, grants on ranges of keys, more characters in the names of users, and
// leases of any size.
inline constexpr ClusterVersion kRosterVersion{19};
// Transactions delete large ranges with one intent in each shard.
inline constexpr ClusterVersion kRangeIntentsVersion{20};
// Tenants, and the quotas of keyspaces.
inline constexpr ClusterVersion kTenantsVersion{21};
inline constexpr ClusterVersion kNewestClusterVersion = kTenantsVersion;

// The first release that supports `version`, which is at most kNewestClusterVersion.
constexpr std::string_view FirstReleaseWith(ClusterVersion version) {
  if (version >= kTenantsVersion) return "0.21.0";
  if (version >= kRangeIntentsVersion) return "0.20.0";
  if (version >= kRosterVersion) return "0.19.0";
  if (version >= kSnapshotIndexVersion) return "0.18.0";
  if (version >= kIndexVersion) return "0.17.0";
  if (version >= kUntimedEntriesVersion) return "0.16.0";
  if (version >= kDelegationVersion) return "0.15.0";
  if (version >= kWholeBackupsVersion) return "0.14.0";
  if (version >= kMemoryRenewalsVersion) return "0.13.0";
  if (version >= kCombinedCommitsVersion) return "0.12.0";
  if (version >= kLeasedPutsVersion) return "0.11.0";
  if (version >= kBranchesVersion) return "0.10.0";
  if (version >= kRevisionsVersion) return "0.9.0";
  if (version >= kFeedVersion) return "0.8.0";
  if (version >= kSeparateValuesVersion) return "0.7.0";
  if (version >= kAccessVersion) return "0.6.0";
  if (version >= kRecoveryVersion) return "0.5.0";
  if (version >= kBackupVersion) return "0.4.0";
  if (version >= kProtobufVersion) return "0.3.0";
  return version == kVerifiedPeersVersion ? "0.2.0" : "0.1.0";
}

// The versions of one node.
struct NodeVersions {
  NodeId node;
  std::string address;
  // Why the node did not respond. If it is not empty, the fields below are unknown.
  std::string error = {};
  std::string binary = {};
  ClusterVersion oldest = {};
  ClusterVersion newest = {};
  // The version that the node knows to be active.
  ClusterVersion active = {};
  // The version that a binary must support to open the node's data directory.
  ClusterVersion data = {};
};

struct UpgradeStatus {
  ClusterVersion active;
  // The newest version that the binary of any node supports.
  ClusterVersion target;
  std::vector<NodeVersions> nodes;
  // One sentence for each node that keeps the cluster from moving to `target`.
  std::vector<std::string> blockers;
};

}  // namespace flotilla
