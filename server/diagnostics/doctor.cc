#include "server/diagnostics/doctor.h"

#include <algorithm>

#include "server/diagnostics/examination.h"

namespace flotilla::diagnostics {

std::vector<v1::Finding> Examine(const v1::ClusterSnapshot& snapshot,
                                 const v1::DiagnoseRequest& request) {
  Examination exam(snapshot);
  CheckAvailability(exam);
  CheckHosts(exam);
  CheckWorkload(exam);
  CheckMaintenance(exam, request.backup_age_max_seconds());
  return exam.TakeFindings();
}

int ToleratedFailures(const v1::ClusterSnapshot& snapshot) {
  const Examination exam(snapshot);
  int spare = exam.SpareVoters(snapshot.directory_voters());
  for (const v1::Shard& shard : snapshot.shards())
    spare = std::min(spare, exam.SpareVoters(shard.voters()));
  return spare;
}

}  // namespace flotilla::diagnostics
