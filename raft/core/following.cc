#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/planted.h"
#include "raft/core/impl.h"

namespace flotilla::raft {

void Core::Impl::HeardLeader(NodeId from) {
  if (campaigning()) BecomeFollower(term_, from);
  SetLeader(from);
  timer_.elapsed = 0;
  timer_.since_leader = 0;
  quiescent_ = false;
}

void Core::Impl::OnAppendRequest(NodeId from, AppendRequest request) {
  HeardLeader(from);
  // Meanwhile the log is about to be replaced.
  if (install_) return;

  if (request.previous_index < commit_) {
    // Late or repeated. What is committed is the same everywhere: only the rest is of interest.
    const std::uint64_t known =
        std::min<std::uint64_t>(commit_ - request.previous_index, request.entries.size());
    request.entries.erase(request.entries.begin(),
                          request.entries.begin() + static_cast<std::ptrdiff_t>(known));
    request.previous_index = commit_;
    request.previous_term = *log_.TermAt(commit_);
  }

  const bool unchecked =
      Planted(Plant::kPreviousUnchecked) && request.previous_index <= log_.last();
  if (log_.TermAt(request.previous_index) != request.previous_term && !unchecked) {
    Index hint = log_.LastNotAbove(request.previous_index, request.previous_term);
    hint = std::max(hint, commit_);
    Send(from, AppendReply{.accepted = false,
                           .match = Index{},
                           .rejected = request.previous_index,
                           .hint_index = hint,
                           .hint_term = *log_.TermAt(hint),
                           .read_round = heard_round_});
    return;
  }

  const Index match = request.previous_index + request.entries.size();
  AppendFromLeader(std::move(request.entries));
  FollowCommit(std::min(request.commit, match));
  OweReply(match);
}

// Takes over what the log does not have yet. Only a conflict truncates: a request that is older
// than what followed it must not (5.3).
void Core::Impl::AppendFromLeader(std::vector<Entry> entries) {
  auto fresh = entries.begin();
  const auto known = [this](const Entry& entry) {
    if (Planted(Plant::kOldAppendTruncates)) return false;
    if (Planted(Plant::kConflictByIndex)) return entry.index <= log_.last();
    return log_.TermAt(entry.index) == entry.term;
  };
  while (fresh != entries.end() && known(*fresh)) ++fresh;

  std::vector<std::pair<Index, Configuration>> configurations;
  for (auto entry = fresh; entry != entries.end(); ++entry) {
    if (entry->kind != EntryKind::kConfiguration) continue;
    auto& [index, configuration] = configurations.emplace_back();
    index = entry->index;
    CHECK(DecodeConfiguration(entry->payload.view(), configuration));  // see plausibility.h
  }

  if (fresh == entries.end()) return;
  if (fresh->index <= log_.last()) CutLog(fresh->index);
  for (; fresh != entries.end(); ++fresh) {
    log_.Append(fresh->term, static_cast<std::uint32_t>(fresh->payload.size()));
    disk_.Append(std::move(*fresh));
  }
  for (auto& [index, configuration] : configurations) {
    configurations_.Append(index, std::move(configuration));
  }
}

void Core::Impl::CutLog(Index first) {
  CHECK_GT(first, commit_) << "a committed entry would be overwritten";
  log_.TruncateFrom(first);
  disk_.TruncateFrom(first);
  configurations_.TruncateFrom(first);
  if (!out_.overwritten || first < out_.overwritten->first) out_.overwritten = {first};
  if (owed_ && *owed_ >= first) owed_.reset();
}

void Core::Impl::FollowCommit(Index index) {
  commit_ = std::max(commit_, std::min(index, log_.last()));
}

void Core::Impl::OweReply(Index match) { owed_ = std::max(owed_.value_or(Index{}), match); }

void Core::Impl::OnHeartbeat(NodeId from, const Heartbeat& heartbeat) {
  HeardLeader(from);
  heard_round_ = std::max(heard_round_, heartbeat.read_round);
  // The leader names only what this node has acknowledged in this term, but a node that was
  // restored from a copy may have other entries there. A log that ends in this term is the leader's
  // own.
  const bool beyond = heartbeat.commit > log_.last();
  const bool same_log = !beyond && log_.last_term() == term_;
  if (!install_ && (same_log || Planted(Plant::kHeartbeatCommitsAll)))
    FollowCommit(heartbeat.commit);
  // Only the commit index is dropped: the reply tells the leader where this log ends.
  if (beyond) NoteDropped(from, term_, "a commit index beyond the end of this node's log");
  if (heartbeat.read_round != 0) {
    const std::uint64_t promise_us = options_.promises ? OwnPromiseUs() : 0;
    if (promise_us > 0) {
      timer_.promised = std::max(timer_.promised, options_.election_timeout_ticks);
    }
    Send(from, HeartbeatReply{.read_round = heartbeat.read_round,
                              .promise_us = promise_us,
                              .log_end = LogEnd{log_.last_term(), log_.last()}});
  }
  // One that has not got everything stays awake: it will ask, and wake the others.
  quiescent_ =
      heartbeat.quiesce && !install_ && commit_ == heartbeat.commit && log_.last() == commit_;
}

}  // namespace flotilla::raft
