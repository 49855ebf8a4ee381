// job list|watch|cancel.
#include <fmt/format.h>

#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cluster/jobs.h"
#include "cmd/kvctl/cluster/names.h"
#include "cmd/kvctl/output/table.h"

namespace flotilla::kvctl {
namespace {

using Stub = v1::Directory::Stub;

Status ListJobs(Session& session, bool all) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::ListJobsRequest request;
  request.set_running(!all);
  std::vector<v1::Job> jobs;
  do {
    ASSIGN_OR_RETURN(const v1::ListJobsResponse page, admin->Directory(&Stub::ListJobs, request));
    jobs.insert(jobs.end(), page.jobs().begin(), page.jobs().end());
    request.set_page_token(page.next_page_token());
  } while (!request.page_token().empty());
  const Format format = session.FormatFor(true);
  if (format == Format::kJson) {
    JsonArray json;
    for (const v1::Job& job : jobs) json.Add(JobJson(job).str());
    session.PrintLine(JsonObject().Raw("jobs", json.str()).str());
    return absl::OkStatus();
  }
  Table table({">job", "description", "state", "step", "reason"});
  for (const v1::Job& job : jobs) {
    const std::string state = Lower(v1::JobState_Name(job.state()), "JOB_STATE_");
    const std::string step = job.error().empty() ? job.step() : job.error();
    if (format == Format::kPlain) {
      session.PrintLine(fmt::format("{}\t{}\t{}\t{}", job.job_id(), Describe(job), state, step));
    } else {
      table.Add({fmt::format("{}", job.job_id()), Describe(job), state, step, job.reason()});
    }
  }
  if (format == Format::kTable) session.Print(table.Render(session.Color()));
  return absl::OkStatus();
}

Status WatchJobs(Session& session, std::uint64_t job_id) {
  if (job_id != 0) return FollowJob(session, job_id);
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  return admin->WatchJobs({}, [&](const v1::WatchJobsResponse& news) {
    for (const v1::Job& job : news.jobs()) {
      const std::string state = Lower(v1::JobState_Name(job.state()), "JOB_STATE_");
      Report(session, JobJson(job),
             fmt::format("{}\t{}\t{}\t{}", job.job_id(), Describe(job), state,
                         job.error().empty() ? job.step() : job.error()));
    }
    std::fflush(stdout);
    return true;
  });
}

Status CancelJob(Session& session, std::uint64_t job_id) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::CancelJobRequest request;
  request.set_job_id(job_id);
  RETURN_IF_ERROR(admin->Directory(&Stub::CancelJob, request).status());
  // It may have ended before.
  v1::WatchJobsRequest watched;
  watched.set_job_id(job_id);
  v1::Job job;
  RETURN_IF_ERROR(admin->WatchJobs(watched, [&](const v1::WatchJobsResponse& news) {
    for (const v1::Job& one : news.jobs()) job = one;
    return false;
  }));
  if (HasEnded(job)) {
    Report(session, JobJson(job),
           fmt::format("job {} has ended: {}", job_id,
                       Lower(v1::JobState_Name(job.state()), "JOB_STATE_")));
    return absl::OkStatus();
  }
  Report(session, JsonObject().Number64("job_id", job_id),
         fmt::format("job {} is being cancelled; `kvctl job watch {}` follows it", job_id, job_id));
  return absl::OkStatus();
}

}  // namespace

void AddJobCommands(CLI::App& app, Session& session) {
  const auto run = [&session](const Status& status) {
    if (!status.ok()) session.Fail(status);
  };
  auto all = std::make_shared<bool>(false);
  auto id = std::make_shared<std::uint64_t>(0);
  CLI::App* job =
      AddCommand(app, "job",
                 "List, watch and cancel background jobs.\n\nSplits, merges, replica moves, drains "
                 "and keyspace drops run as jobs. A command that starts one waits for it unless "
                 "--no-wait is given. Ctrl-C stops the waiting, not the job.",
                 {{"", "kvctl job list"}});
  job->require_subcommand(1);
  CLI::App* command = AddCommand(*job, "list", "List the running jobs, newest first.",
                                 {{"", "kvctl job list --all"}});
  command->add_flag("--all", *all, "Include jobs that have ended.");
  command->callback([=, &session] { run(ListJobs(session, *all)); });
  command = AddCommand(*job, "watch", "Follow one job until it ends, or all jobs until Ctrl-C.",
                       {{"", "kvctl job watch 1"}});
  command->add_option("JOB", *id, "The job's ID. The default is all jobs.");
  command->callback([=, &session] { run(WatchJobs(session, *id)); });
  command = AddCommand(*job, "cancel", "Cancel a job and undo its work, if that is still possible.",
                       {{"", "kvctl job cancel 1"}});
  command->add_option("JOB", *id, "The job's ID, from `kvctl job list`.")->required();
  command->callback([=, &session] { run(CancelJob(session, *id)); });
}

}  // namespace flotilla::kvctl
