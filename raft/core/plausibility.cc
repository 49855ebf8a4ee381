#include "raft/core/plausibility.h"

#include <algorithm>
#include <optional>
#include <variant>

namespace flotilla::raft {
namespace {

bool IsUsable(const Configuration& configuration) {
  const auto votes = [&](NodeId node) { return configuration.IsVoter(node); };
  return !configuration.voters.empty() && std::ranges::none_of(configuration.learners, votes);
}

// Judges the body of a message whose term is not below the receiver's.
class BodyCheck {
 public:
  BodyCheck(const Message& message, const Receiver& receiver)
      : from_(message.from), term_(message.term), receiver_(receiver), log_(*receiver.log) {}

  std::string_view operator()(const VoteRequest& request) const {
    if (request.last_term > term_)
      return "a vote request whose last log term is later than its own term";
    return {};
  }

  std::string_view operator()(const AppendRequest& request) const {
    if (const std::string_view why = CheckLeader(); !why.empty()) return why;
    if (request.previous_index.value() > kTermOrIndexMax) return "an implausibly large log index";
    if (request.previous_term > term_) return "entries with a later term than the leader's";
    Index index = request.previous_index;
    Term newest = request.previous_term;
    if (const std::string_view why = CheckEntry(index, newest); !why.empty()) return why;
    for (const Entry& entry : request.entries) {
      if (entry.index != index.Next() || entry.term < newest || entry.term > term_) {
        return "entries whose indexes or terms are out of order";
      }
      index = entry.index;
      newest = entry.term;
      if (const std::string_view why = CheckEntry(index, newest); !why.empty()) return why;
      if (entry.kind != EntryKind::kConfiguration) continue;
      Configuration configuration;
      if (!DecodeConfiguration(entry.payload.view(), configuration) || !IsUsable(configuration)) {
        return "an entry with an invalid configuration";
      }
    }
    return {};
  }

  std::string_view operator()(const AppendReply& reply) const {
    if (Leads() && (reply.accepted ? reply.match : reply.rejected) > log_.last()) {
      return "a reply about entries beyond the end of the leader's log";
    }
    return CheckRound(reply.read_round);
  }

  std::string_view operator()(const Heartbeat& /*heartbeat*/) const { return CheckLeader(); }

  std::string_view operator()(const HeartbeatReply& reply) const {
    return CheckRound(reply.read_round);
  }

  std::string_view operator()(const SnapshotRequest& request) const {
    if (const std::string_view why = CheckLeader(); !why.empty()) return why;
    const SnapshotMark& mark = request.mark;
    if (mark.index.value() > kTermOrIndexMax) return "an implausibly large log index";
    if (mark.term > term_) return "a snapshot with a later term than the leader's";
    if (mark.index > receiver_.commit && !IsUsable(mark.configuration)) {
      return "a snapshot with an invalid configuration";
    }
    return CheckEntry(mark.index, mark.term);
  }

  std::string_view operator()(const TimeoutNow& /*request*/) const { return CheckLeader(); }

  // The core ignores these unless it is waiting for them.
  std::string_view operator()(const VoteReply& /*reply*/) const { return {}; }
  std::string_view operator()(const ReadIndexRequest& /*request*/) const { return {}; }
  std::string_view operator()(const ReadIndexReply& /*reply*/) const { return {}; }

 private:
  bool Leads() const { return term_ == receiver_.term && receiver_.leader == receiver_.self; }

  std::string_view CheckLeader() const {
    if (!term_) return "a leader of term 0";
    if (term_ == receiver_.term && receiver_.leader && receiver_.leader != from_) {
      return "a second leader in one term";
    }
    return {};
  }

  std::string_view CheckRound(std::uint64_t round) const {
    if (Leads() && round > receiver_.round) return "a reply to a heartbeat that was never sent";
    return {};
  }

  // The sender's log has an entry of `term` at `index`. A leader has all committed entries, and it
  // never changes its own log.
  std::string_view CheckEntry(Index index, Term term) const {
    const std::optional<Term> own = log_.TermAt(index);
    if (own == term) return {};
    const Term committed = log_.TermAt(receiver_.commit).value_or(Term());
    const bool conflicts = index <= receiver_.commit ? own || term > committed : term < committed;
    if (conflicts) return "a log that conflicts with committed entries";
    if (own && log_.last_term() == term_)
      return "entries that conflict with earlier entries from the same leader";
    return {};
  }

  const NodeId from_;
  const Term term_;
  const Receiver& receiver_;
  const LogTerms& log_;
};

}  // namespace

std::string_view WhyImplausible(const Message& message, const Receiver& receiver) {
  if (!message.from) return "a message without a sender";
  if (message.from == receiver.self) return "a message from a node with this node's own id";
  if (message.term < receiver.term) return {};  // only its term is looked at
  if (message.term.value() > kTermOrIndexMax || message.term - receiver.term > kTermJumpMax) {
    return "an implausibly large term";
  }
  return std::visit(BodyCheck(message, receiver), message.body);
}

}  // namespace flotilla::raft
