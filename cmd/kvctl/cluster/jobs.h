// Jobs: how a job is shown, and waiting for its end.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/status.h"
#include "cmd/kvctl/cli/session.h"
#include "cmd/kvctl/output/json.h"
#include "flotilla/v1/directory.pb.h"

namespace flotilla::kvctl {

// "split shard 7 into 7 and 12", "move a replica of shard 7 from n1 to n3".
std::string Describe(const v1::Job& job);
JsonObject JobJson(const v1::Job& job);
bool HasEnded(const v1::Job& job);

// Shows the job's steps on a terminal until it has ended, and then how. A job that failed or was
// cancelled is an error. If `outcome` is given, a person sees it in place of the job's description
// when the job succeeds.
Status FollowJob(Session& session, std::uint64_t job_id, std::string_view outcome = {});

// After a command has begun a job: follows it, or only says its number.
Status Begun(Session& session, std::uint64_t job_id, bool wait, std::string_view outcome = {});

}  // namespace flotilla::kvctl
