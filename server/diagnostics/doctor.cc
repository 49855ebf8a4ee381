#include "server/diagnostics/doctor.h"

#include <fmt/format.h>

#include <algorithm>

#include "server/diagnostics/examination.h"

namespace flotilla::diagnostics {

std::vector<v1::Finding> Examine(const v1::ClusterSnapshot& snapshot,
                                 const v1::DiagnoseRequest& request) {
  Examination exam(snapshot);
  CheckAvailability(exam);
  CheckHosts(exam);
  CheckWorkload(exam);
  CheckQuotas(exam);
  CheckMaintenance(exam, request.backup_age_max_seconds());
  return exam.TakeFindings();
}

std::vector<std::string> Notes(const v1::ClusterSnapshot& snapshot) {
  std::vector<std::string> notes;
  // A cluster of one node is meant to have one replica.
  if (snapshot.members_size() == 1) return notes;
  for (const health::KeyspaceShortage& found : Examination(snapshot).Shortages()) {
    if (found.verdict == health::Shortage::kAtRisk) continue;
    notes.push_back(
        fmt::format("keyspace {} has {}: shard {} has {} of {} voters; {}", found.keyspace->name(),
                    Counted(std::ssize(found.shards), "under-replicated shard"),
                    found.worst->group_id(), found.worst->voters_size(), found.keyspace->replicas(),
                    found.verdict == health::Shortage::kBeingRepaired
                        ? "the balancer is adding the missing ones"
                        : "full replication needs more nodes"));
  }
  return notes;
}

int ToleratedFailures(const v1::ClusterSnapshot& snapshot) {
  const Examination exam(snapshot);
  int spare = exam.SpareVoters(snapshot.directory_voters());
  for (const v1::Shard& shard : snapshot.shards())
    spare = std::min(spare, exam.SpareVoters(shard.voters()));
  return spare;
}

}  // namespace flotilla::diagnostics
