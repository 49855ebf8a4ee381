#include "node/verify/findings.h"

#include <fmt/format.h>

#include <cstdint>
#include <optional>
#include <string_view>

#include "base/coding.h"
#include "shard/datadir/small_file.h"

namespace flotilla {
namespace {

// For each finding, the group and the node as fixed64 and the length-prefixed text; then a
// checksum.
constexpr char kFindingsFile[] = "FINDINGS";

}  // namespace

bool VerifyFindings::Set(GroupId group, NodeId node, const std::string& problem) {
  const MutexLock lock(mutex_);
  if (problem.empty()) return problems_.erase({group, node}) > 0;
  return std::exchange(problems_[{group, node}], problem) != problem;
}

void VerifyFindings::Prune(const std::function<bool(GroupId, NodeId)>& exists) {
  const MutexLock lock(mutex_);
  std::erase_if(problems_,
                [&](const auto& one) { return !exists(one.first.first, one.first.second); });
}

bool VerifyFindings::needs_upkeep() const {
  const MutexLock lock(mutex_);
  return !problems_.empty() || !stored_.empty();
}

void VerifyFindings::AddTo(NodeHealth& health) const {
  const MutexLock lock(mutex_);
  std::uint64_t& count = health.counts[static_cast<std::size_t>(ProblemKind::kReplicaDiffers)];
  for (const auto& [replica, problem] : problems_) {
    if (++count > NodeHealth::kListedPerKindMax) continue;
    health.problems.push_back({.kind = ProblemKind::kReplicaDiffers,
                               .group = replica.first,
                               .node = replica.second,
                               .message = problem});
  }
}

Status VerifyFindings::Load(rocksdb::FileSystem& files, const std::string& directory) {
  ASSIGN_OR_RETURN(const std::optional<std::string> bytes,
                   ReadSmallFile(files, directory, kFindingsFile));
  if (!bytes) return absl::OkStatus();
  const std::optional<std::string_view> body = WithoutChecksum(*bytes);
  bool intact = body.has_value();
  Problems loaded;
  for (Reader reader(body.value_or("")); intact && !reader.empty();) {
    std::uint64_t group = 0;
    std::uint64_t node = 0;
    std::string_view problem;
    intact = reader.Fixed64(group) && reader.Fixed64(node) && reader.Prefixed(problem);
    loaded[{GroupId(group), NodeId(node)}] = problem;
  }
  if (!intact) {
    return Error(Reason::kDataDamaged, fmt::format("{}/{} is corrupt", directory, kFindingsFile));
  }
  const MutexLock lock(mutex_);
  problems_ = stored_ = std::move(loaded);
  return absl::OkStatus();
}

Status VerifyFindings::Store(rocksdb::FileSystem& files, const std::string& directory) {
  Problems problems;
  {
    const MutexLock lock(mutex_);
    if (problems_ == stored_) return absl::OkStatus();
    problems = problems_;
  }
  std::string body;
  for (const auto& [replica, problem] : problems) {
    AppendFixed64(body, replica.first.value());
    AppendFixed64(body, replica.second.value());
    AppendPrefixed(body, problem);
  }
  RETURN_IF_ERROR(ReplaceSmallFile(files, directory, kFindingsFile, WithChecksum(std::move(body))));
  const MutexLock lock(mutex_);
  stored_ = std::move(problems);
  return absl::OkStatus();
}

}  // namespace flotilla
