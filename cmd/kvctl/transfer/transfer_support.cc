#include "cmd/kvctl/transfer/transfer_support.h"

#include <fmt/format.h>

#include <utility>

namespace flotilla::kvctl {
namespace {

constexpr Duration kTransferProgressInterval = std::chrono::milliseconds(200);

}  // namespace

StatusOr<Timestamp> FetchClusterTimestamp(Session& session) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  ASSIGN_OR_RETURN(const v1::GetTimestampResponse now,
                   admin->Directory(&v1::Directory::Stub::GetTimestamp, {}));
  return Timestamp(now.timestamp());
}

std::string CountOfRows(std::uint64_t count) {
  return fmt::format("{} {}", count, count == 1 ? "row" : "rows");
}

TransferProgress::TransferProgress(Session& session)
    : session_(session), due_(clock_.Now() + kTransferProgressInterval) {}

void TransferProgress::Show(std::string_view text) {
  session_.Progress(text);
  shown_ = true;
  due_ = clock_.Now() + kTransferProgressInterval;
}

void TransferProgress::Clear() {
  if (std::exchange(shown_, false)) session_.Progress("");
}

Status TransferProgress::CheckInterrupt() {
  if (interrupt_.WaitFor(Duration::zero())) return Error(Reason::kCancelled, "interrupted");
  return absl::OkStatus();
}

}  // namespace flotilla::kvctl
