#include "cmd/kvctl/cli/hints.h"

#include <fmt/format.h>

#include "client/admin.h"

namespace flotilla::kvctl {
namespace {

// A node holds requests until its cluster has formed, so the client sees only a timeout.
constexpr char kMayBeForming[] =
    "`kvctl status` shows whether nodes are down or the cluster has not formed yet";

std::string UnknownOutcomeHint(const Status& status) {
  const ErrorMetadata metadata = MetadataOf(status);
  const auto request = metadata.find(std::string(client::kRequestMetadata));
  if (request == metadata.end()) return "read the key to see whether the write took effect";
  for (const char* const word : {"User", "Role", "Password", "Auth"}) {
    if (request->second.find(word) == std::string::npos) continue;
    return "`kvctl user list`, `role list` and `auth status` show whether the change took effect";
  }
  return request->second.find("Keyspace") != std::string::npos
             ? "`kvctl keyspace show` shows whether the change took effect"
             : "`kvctl job list --all` and `kvctl status` show whether the change took effect";
}

std::string MissingKeyspaceHint(const Status& status) {
  const ErrorMetadata metadata = MetadataOf(status);
  const auto job = metadata.find("job");
  if (job == metadata.end()) {
    return "`kvctl keyspace list` shows the keyspaces, and `kvctl keyspace create` adds one";
  }
  return fmt::format(
      "if the restore was interrupted, run `kvctl restore` again, or undo it with `kvctl job "
      "cancel {}`",
      job->second);
}

}  // namespace

std::string HintFor(const Status& status) {
  switch (ReasonOf(status)) {
    case Reason::kUnreachable:
      if (MessageOf(status).find("TLS") != std::string_view::npos) {
        return "check --tls-dir, or --tls-ca, --tls-cert and --tls-key, against the node's options";
      }
      // The cluster has responded, and could not reach the node that `member add` named.
      if (MessageOf(status).contains("`--join`")) {
        return "give the new node's --advertise address, which the other nodes must reach";
      }
      return "check that kvd is running there, or pass other nodes with --endpoints; `kvd --dev` "
             "starts a local one-node cluster";
    case Reason::kNoQuorum:
      return "start the nodes that are down; `kvctl status` lists them. If they are lost for good, "
             "see `kvctl recover --help`";
    case Reason::kNotLeader:
      return "a leader election is in progress: retry, or check `kvctl status`";
    case Reason::kNodeStopping:
    case Reason::kNotReady:
      return "retry shortly, or pass other nodes with --endpoints";
    case Reason::kDeadlineExceeded:
      return fmt::format("allow more time with --timeout; {}", kMayBeForming);
    case Reason::kOverloaded:
      return "retry shortly, with fewer concurrent requests";
    case Reason::kDiskFull:
      return "free space on the node's disk, or add a node";
    case Reason::kQuotaExceeded:
      return "`kvctl keyspace show` has the quota and its use";
    case Reason::kLagBoundReached:
      return "retry when the followers have caught up; `kvctl group list` shows their lag";
    case Reason::kConditionFailed: {
      const ErrorMetadata metadata = MetadataOf(status);
      const auto actual = metadata.find(std::string(kActualVersionMetadata));
      if (actual == metadata.end()) return "read the key again, then retry";
      if (actual->second == "0") return "the key does not exist; use --if-absent to create it";
      return fmt::format(
          "the key is at version {0}: read it again, then retry with --if-version {0}",
          actual->second);
    }
    case Reason::kTxnConflict:
    case Reason::kTxnAborted:
      return "retry the whole transaction, including its reads";
    case Reason::kDeadlock:
      return "retry the whole transaction; `kvctl lock deadlocks` shows recent deadlocks";
    case Reason::kLockTimeout:
      return "retry; `kvctl lock list` shows which transaction holds the lock";
    case Reason::kTxnNotFound:
      return "`kvctl txn list` shows the open transactions";
    case Reason::kOutcomeUnknown:
      return fmt::format("{}; {}", UnknownOutcomeHint(status), kMayBeForming);
    case Reason::kSessionExpired:
      return UnknownOutcomeHint(status);
    case Reason::kTimestampTooOld:
      return "read at a later timestamp; `kvctl keyspace alter --retention` keeps versions longer";
    case Reason::kNodeNotFound:
      return "`kvctl member list` shows the nodes";
    case Reason::kKeyspaceNotFound:
      return MissingKeyspaceHint(status);
    case Reason::kKeyspaceExists:
      return "choose another name, or see its settings with `kvctl keyspace show`";
    case Reason::kShardNotFound:
      return "`kvctl shard list` shows the shards; splits and merges add and remove shard IDs";
    case Reason::kShardBusy:
      return "retry when the shard's job has finished; `kvctl job list` shows it";
    case Reason::kJobNotFound:
      return "`kvctl job list --all` shows the jobs";
    case Reason::kWrongShard:
      return "a shard is being split, merged or moved: retry shortly";
    case Reason::kMembershipRefused:
      return "check `kvctl status` for lagging nodes and `kvctl job list` for changes in progress";
    case Reason::kBackupDamaged:
      return "`kvctl backup verify` names all damaged files; `kvctl backup create --full` makes a "
             "backup that needs none of them";
    case Reason::kDestinationFull:
      return "free space there, then run the command again to resume";
    case Reason::kVersionMismatch:
      return "`kvctl upgrade status` shows the release of every node";
    case Reason::kUnauthenticated:
      return "pass --tls-dir with the user's certificate, or --user with its password";
    case Reason::kPermissionDenied:
      return "`kvctl auth status` shows your user and roles; an administrator can grant more";
    case Reason::kLeaseNotFound:
      return "`kvctl lease list` shows the leases, and `kvctl lease grant` creates a new one";
    case Reason::kLockLost:
      return "stop the work that the lock protects; `kvctl lock show` shows its current holder";
    case Reason::kInternal:
      return "see the node's log for details";
    default:
      return "";
  }
}

}  // namespace flotilla::kvctl
