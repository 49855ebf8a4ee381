#include "shard/peers/lineage.h"

#include "flotilla/internal/node.pb.h"

namespace flotilla {

void Lineage::Append(const Start& start) {
  ++generation;
  starts.push_back(start);
  if (starts.size() > kStartsMax) starts.erase(starts.begin());
}

Descent DescentOf(const Lineage& lineage, const Witness& witness) {
  if (lineage.generation < witness.generation) return Descent::kOlder;
  const std::uint64_t starts_since = lineage.generation - witness.generation;
  if (starts_since >= lineage.starts.size()) return Descent::kSuccessor;
  const std::size_t at = lineage.starts.size() - 1 - starts_since;
  if (lineage.starts[at].incarnation != witness.incarnation) return Descent::kDiverged;
  if (starts_since == 0) return Descent::kSame;
  // Later starts prove nothing: every start moves the log on to a new segment.
  return lineage.starts[at + 1].log_position < witness.log_position ? Descent::kRolledBack
                                                                    : Descent::kSuccessor;
}

void EncodeLineage(const Lineage& lineage, internal::NodeLineage& out) {
  out.set_generation(lineage.generation);
  for (const Lineage::Start& start : lineage.starts) {
    internal::NodeStart& added = *out.add_starts();
    added.set_incarnation(start.incarnation.value());
    added.set_log_position(start.log_position.value());
  }
}

bool DecodeLineage(const internal::NodeLineage& in, Lineage& lineage) {
  lineage = {.generation = in.generation(), .starts = {}};
  for (const internal::NodeStart& start : in.starts()) {
    if (start.incarnation() == 0) return false;
    lineage.starts.push_back({.incarnation = raft::Incarnation(start.incarnation()),
                              .log_position = raft::LogPosition(start.log_position())});
  }
  return !lineage.starts.empty() && lineage.starts.size() <= lineage.generation;
}

}  // namespace flotilla
