#include "shard/datadir/recovery_state.h"

#include <fmt/format.h>

#include <optional>
#include <string>
#include <string_view>

#include "flotilla/internal/recovery.pb.h"
#include "shard/datadir/small_file.h"

namespace flotilla {
namespace {

constexpr char kRecoveryFileName[] = "RECOVERY";

}  // namespace

Status RecoveryState::Load(const DataDirectory& data) {
  ASSIGN_OR_RETURN(const std::optional<std::string> bytes,
                   ReadSmallFile(data.files(), data.path(), kRecoveryFileName));
  internal::RecoveryFile file;
  if (bytes) {
    const std::optional<std::string_view> body = WithoutChecksum(*bytes);
    if (!body || !file.ParseFromString(std::string(*body))) {
      return Error(Reason::kDataDamaged,
                   fmt::format("{}/{} is damaged: remove the node from the cluster, empty its data "
                               "directory and let it join again as a new node",
                               data.path(), kRecoveryFileName));
    }
  }
  Adopt(file);
  return absl::OkStatus();
}

Status RecoveryState::Store(const DataDirectory& data, const internal::RecoveryFile& file) {
  RETURN_IF_ERROR(ReplaceSmallFile(data.files(), data.path(), kRecoveryFileName,
                                   WithChecksum(file.SerializeAsString())));
  Adopt(file);
  return absl::OkStatus();
}

void RecoveryState::Adopt(const internal::RecoveryFile& file) {
  const MutexLock lock(mutex_);
  file_ = std::make_shared<const internal::RecoveryFile>(file);
  floor_.store(file.timestamp_floor());
  // In this order, so that Distrusts() finds no gap between the two conditions.
  edition_.store(file.directory_edition());
  run_.store(file.run());
}

std::shared_ptr<const internal::RecoveryFile> RecoveryState::file() const {
  const MutexLock lock(mutex_);
  return file_;
}

std::set<NodeId> RecoveryState::fenced() const {
  const std::shared_ptr<const internal::RecoveryFile> current = file();
  std::set<NodeId> nodes;
  for (const std::uint64_t node : current->fenced_nodes()) nodes.emplace(node);
  return nodes;
}

bool RecoveryState::Distrusts(const Directory& directory) const {
  const bool running = run() != 0;
  const std::uint64_t edition = edition_.load();
  return edition == 0 ? running : directory.image()->counters().edition < edition;
}

}  // namespace flotilla
