#include "node/control/job_steps.h"

namespace flotilla {

AdminRequest JobSteps::Control(GroupId group, kv::ControlCommand command) {
  AdminRequest request = AdminRequestFor(AdminVerb::kControl, group);
  request.control = kv::EncodeControl(command);
  return request;
}

Task<AdminResult> JobSteps::Ask(AdminRequest request, Duration within) const {
  AdminResult result = co_await AwaitCallback<AdminResult>([&](Completion<AdminResult> done) {
    world_.admin->Execute(std::move(request), world_.clock->Now() + within, std::move(done));
  });
  co_return result;
}

Task<Status> JobSteps::Edit(DirectoryEditor::Change change) const {
  const MonoTime deadline = world_.clock->Now() + kEditTimeout;
  const StatusOr<Timestamp> edited = co_await world_.editor->Edit(std::move(change), deadline);
  co_return edited.status();
}

DirectoryEdit JobSteps::Finish(const DirectoryImage& image, JobRecord job) const {
  job.state = JobState::kDone;
  job.step.clear();
  return UpdateJob(image, std::move(job), Now());
}

bool JobSteps::Stuck(JobId id, const std::string& what, Duration within) {
  const MonoTime now = world_.clock->Now();
  auto& [step, since] = waits_[id];
  if (step != what) since = now;
  step = what;
  return now - since >= within;
}

}  // namespace flotilla
