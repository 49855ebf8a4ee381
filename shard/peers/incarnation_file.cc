#include "shard/peers/incarnation_file.h"

#include <spdlog/fmt/fmt.h>

#include <optional>
#include <string_view>

#include "flotilla/internal/node.pb.h"
#include "shard/datadir/small_file.h"

namespace flotilla {
namespace {

constexpr char kIncarnationFile[] = "INCARNATION";

bool ParseIncarnationRecord(std::string_view bytes, internal::IncarnationRecord& record) {
  const std::optional<std::string_view> body = WithoutChecksum(bytes);
  return body && record.ParseFromString(std::string(*body));
}

}  // namespace

StatusOr<IncarnationState> LoadIncarnations(rocksdb::FileSystem& files,
                                            const std::string& directory,
                                            const Identity& identity) {
  IncarnationState state;
  state.uuid = identity.uuid;
  state.cluster = identity.cluster;
  ASSIGN_OR_RETURN(const std::optional<std::string> bytes,
                   ReadSmallFile(files, directory, kIncarnationFile));
  if (!bytes) return state;
  internal::IncarnationRecord record;
  Lineage lineage;
  if (!ParseIncarnationRecord(*bytes, record) || !DecodeLineage(record.lineage(), lineage)) {
    return Error(Reason::kDataDamaged,
                 fmt::format("{}/{} is damaged: remove the node from the cluster, empty its data "
                             "directory and let it join again as a new node",
                             directory, kIncarnationFile));
  }
  if (NodeUuid(record.uuid()) != identity.uuid) return state;
  state.lineage = std::move(lineage);
  if (ClusterId(record.cluster_id()) != identity.cluster) return state;
  if (!record.refusal().empty()) {
    return RefusedDirectoryError(directory, identity.node, record.refusal());
  }
  for (const internal::NodeWitness& witness : record.witnesses()) {
    state.witnesses[NodeId(witness.node_id())] = {
        .generation = witness.generation(),
        .incarnation = raft::Incarnation(witness.incarnation()),
        .log_position = raft::LogPosition(witness.log_position())};
  }
  return state;
}

Status StoreIncarnations(rocksdb::FileSystem& files, const std::string& directory,
                         const IncarnationState& state) {
  internal::IncarnationRecord record;
  record.set_uuid(state.uuid.value());
  record.set_cluster_id(state.cluster.value());
  EncodeLineage(state.lineage, *record.mutable_lineage());
  for (const auto& [node, witness] : state.witnesses) {
    internal::NodeWitness& added = *record.add_witnesses();
    added.set_node_id(node.value());
    added.set_generation(witness.generation);
    added.set_incarnation(witness.incarnation.value());
    added.set_log_position(witness.log_position.value());
  }
  record.set_refusal(state.refusal);
  return ReplaceSmallFile(files, directory, kIncarnationFile,
                          WithChecksum(record.SerializeAsString()));
}

Status RefusedDirectoryError(const std::string& directory, NodeId node,
                             const std::string& refusal) {
  if (refusal.contains(kFencedRefusal)) {
    return Error(Reason::kIdentityConflict,
                 fmt::format("node {} cannot return: {}. To use this machine again, empty {} and "
                             "start kvd as a new node",
                             node.value(), refusal, directory));
  }
  return Error(
      Reason::kIdentityConflict,
      fmt::format(
          "{0} is not the current data directory of node {1}: {2}. If the current one still "
          "exists, use that. To replace node {1}, run `kvctl member remove {1}`, empty {0} and "
          "start kvd again. To run copies as a separate cluster, start each of them with "
          "`--fork-cluster NAME`, a name not used before",
          directory, node.value(), refusal));
}

}  // namespace flotilla
