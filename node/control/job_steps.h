// JobSteps: the base of the classes that run steps of jobs. job_runner.h has the rules for a step.
//
// It runs on the strand of the scope.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <utility>

#include "base/clock.h"
#include "base/task.h"
#include "base/timestamp.h"
#include "shard/admin/admin.h"
#include "shard/directory/editor.h"
#include "shard/directory/job_edits.h"
#include "shard/local/local_client.h"

namespace flotilla {

class JobSteps {
 public:
  struct World {
    const Directory* directory = nullptr;
    DirectoryEditor* editor = nullptr;
    Admin* admin = nullptr;
    const Clock* clock = nullptr;
    TaskScope* scope = nullptr;
    // This node leads the directory's group.
    std::function<bool()> leads;
    const LocalClient* client = nullptr;
  };
  // The outcome of one step.
  struct Step {
    enum class Kind { kAgain, kEnded } kind = Kind::kAgain;
    JobState state = JobState::kRunning;  // kEnded
    std::string text = {};                // what it waits for, or its error
    std::string key = {};                 // where to split, once it is known
  };

  // This node no longer runs the job.
  void Forget(JobId id) { waits_.erase(id); }

 protected:
  static constexpr Duration kAskTimeout = std::chrono::seconds(5);
  static constexpr Duration kEditTimeout = std::chrono::seconds(5);
  // A stuck job keeps other jobs from its shards, such as the repair that it may be waiting for.
  static constexpr Duration kGiveUpAfter = std::chrono::minutes(10);

  explicit JobSteps(World world) : world_(std::move(world)) {}

  static Step Again(std::string text) {
    return {.kind = Step::Kind::kAgain, .text = std::move(text)};
  }
  static Step End(JobState state, std::string error = {}) {
    return {.kind = Step::Kind::kEnded, .state = state, .text = std::move(error)};
  }

  static AdminRequest Control(GroupId group, kv::ControlCommand command);
  static std::string Failed(const Status& status) { return std::string(MessageOf(status)); }

  Task<AdminResult> Ask(AdminRequest request, Duration within = kAskTimeout) const;
  // As DirectoryEditor::Edit(). What `change` refers to must outlive the task.
  Task<Status> Edit(DirectoryEditor::Change change) const;
  // Marks the job as done, as part of the edit that is its last step.
  DirectoryEdit Finish(const DirectoryImage& image, JobRecord job) const;
  Timestamp Now() const { return TimestampAt(world_.clock->WallNow()); }
  // Whether the job has waited for `what`, and nothing else, for this long.
  bool Stuck(JobId id, const std::string& what, Duration within = kGiveUpAfter);

  const World world_;

 private:
  // What each job waits for, and since when.
  std::map<JobId, std::pair<std::string, MonoTime>> waits_;
};

}  // namespace flotilla
