// Replication: a policy as flags, and how it, and lag, are shown.
#pragma once

#include <CLI/CLI.hpp>
#include <cstdint>
#include <string>

#include "base/status.h"
#include "cmd/kvctl/cli/session.h"
#include "cmd/kvctl/output/json.h"
#include "flotilla/v1/cluster.pb.h"
#include "flotilla/v1/directory.pb.h"

namespace flotilla::kvctl {

struct ReplicationFlags {
  std::string mode;  // "sync", "async"
  std::string max_lag;
  std::string max_lag_bytes;
  std::string max_lag_entries;
  std::string at_max_lag;  // "wait", "refuse"

  bool given() const {
    return !mode.empty() || !max_lag.empty() || !max_lag_bytes.empty() ||
           !max_lag_entries.empty() || !at_max_lag.empty();
  }
};

// --max-lag and its like; the mode is a flag of some commands and an argument of others.
void AddLagFlags(CLI::App& command, ReplicationFlags& flags, bool show_defaults);
// What is given. BAD_REQUEST.
Status FillReplication(const ReplicationFlags& flags, v1::Replication& out);

// "sync"; "async, lag up to 1s, 64.0 MiB; then writes wait".
std::string ReplicationText(const v1::Replication& replication);
std::string ReplicationJson(const v1::Replication& replication);
// "12 entries, 3.4 KiB, 15 ms"; "-": it lacks nothing.
std::string LagText(const v1::ReplicaLag& lag);
void AddLag(const v1::ReplicaLag& lag, JsonObject& json);

// Says on standard error which nodes may still go by another policy.
template <class Nodes>
void NoteUnsettled(Session& session, const Nodes& nodes) {
  for (const v1::UnsettledNode& node : nodes) {
    session.Note("n" + std::to_string(node.node_id()) +
                 " may keep using the previous replication settings for a while: " + node.reason());
  }
}

}  // namespace flotilla::kvctl
