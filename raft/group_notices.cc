#include "raft/group_notices.h"

#include <spdlog/fmt/fmt.h>

#include <string>
#include <variant>

namespace flotilla::raft {
namespace {

std::string DescribePromise(std::uint64_t promise_us) {
  if (promise_us == 0) return "does not support leader leases";
  return fmt::format("supports a leader lease of {} ms", promise_us / 1000);
}

}  // namespace

void NoticeLog::Write(const PeerNotice& notice) {
  std::visit([this](const auto& one) { WriteOne(one); }, notice);
}

bool NoticeLog::Due(MonoTime& next) const {
  const MonoTime now = clock_->Now();
  if (now < next) return false;
  next = now + kPause;
  return true;
}

void NoticeLog::WriteOne(const MessageDropped& notice) {
  if (!Due(next_dropped_)) return;
  logger_->warn(
      "group {}: dropped a message from node {} in term {}: {}. Check whether a node runs on a "
      "copied or restored data directory",
      group_.value(), notice.from.value(), notice.term.value(), notice.why);
}

void NoticeLog::WriteOne(const FollowerRolledBack& notice) {
  if (!Due(next_rolled_back_)) return;
  logger_->warn(
      "group {}: node {} lost log entries that it had acknowledged (up to index {}); sending them "
      "again. Check whether that node runs on a copied or restored data directory",
      group_.value(), notice.node.value(), notice.acknowledged.value());
}

void NoticeLog::WriteOne(const PromiseDiffers& notice) {
  // The settings belong to the node, and every node is a member of the directory's group. The other
  // groups would only repeat this line.
  if (group_ != kDirectoryGroup || !Due(next_promise_)) return;
  logger_->warn(
      "lease settings differ: node {} {}, and this node {}. Reads stay correct but may be slower. "
      "Give all nodes the same release, --leases and --election-timeout",
      notice.node.value(), DescribePromise(notice.theirs_us), DescribePromise(notice.own_us));
}

}  // namespace flotilla::raft
