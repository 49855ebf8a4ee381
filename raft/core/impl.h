// Core::Impl: the state of a core, and the mechanisms that work on it, one file each.
//
//   inputs.cc       Tick, Step: who handles what; the rules about terms
//   election.cc     timeouts, pre-vote, votes, becoming something
//   replication.cc  the leader's log: proposals, what to send, what is committed
//   following.cc    the follower's log: appends, heartbeats
//   membership.cc   configurations (joint consensus, learners)
//   read_index.cc   linearizable reads, leases
//   transfer.cc     handing leadership over
//   snapshot.cc     compaction, snapshots to and from others
//   quiescence.cc   sleeping and waking
//   forcing.cc      taking a group over after a majority is lost
//   output.cc       Ready, status
//
// Two rules keep references sound: a Leading& is not used after anything that may end the
// leadership (CommitReached, BecomeFollower); and nothing is sent to followers at once, but noted
// in `work_` and gathered when the driver takes the next Ready, so that many inputs make one
// message.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/random.h"
#include "raft/core/configuration_tracker.h"
#include "raft/core/core.h"
#include "raft/core/log_terms.h"
#include "raft/core/persist_queue.h"
#include "raft/core/read_queue.h"
#include "raft/core/roles.h"

namespace flotilla::raft {

class Core::Impl {
 public:
  Impl(const CoreOptions& options, RestoredState restored);

  // As in Core.
  void Tick();
  void Step(Message message);
  ProposeResult Propose(std::vector<Bytes> payloads, EntryKind kind);
  MembershipRefusal ProposeMembership(MembershipChange change);
  void ReadIndex(std::uint64_t context);
  bool TransferLeadership(NodeId target);
  void Persisted(const PersistToken& token);
  void Applied(Index index);
  void AppliedAhead(Index index);
  void Compacted(Index index);
  void SnapshotSent(NodeId to, bool delivered, Index mark_index);
  void SnapshotInstalled(Index index);
  void Returned() { HoldBack(); }
  void SetRoundTrip(int ticks) { round_trip_ticks_ = ticks; }
  std::size_t ExtraInFlight() const { return static_cast<std::size_t>(round_trip_ticks_); }
  void Wake();
  void KeepAwake();
  void AnnounceCommitsTo(NodeId node);
  void ReportUnreachable(NodeId node);
  void LeadAlone(bool alone);
  void CampaignUnled();
  void StepDown();
  bool Yield(Term term);
  bool ForceLeadership(ForcedLeadership forced);
  bool HasReady() const;
  Ready TakeReady();
  CoreStatus Status() const;
  std::string_view WhyImplausible(const Message& message) const;

  Role role() const;
  bool transferring() const { return leading() != nullptr && leading()->transfer.has_value(); }
  Term term() const { return term_; }
  NodeId leader() const { return leader_; }
  Index commit() const { return commit_; }
  const LogTerms& log() const { return log_; }
  const Configuration& configuration() const { return configurations_.current(); }
  bool MembersChanging() const;
  bool FollowersOutpaceDisk() const;
  // Needs no ticks: it sleeps, and no read waits.
  bool quiescent() const { return quiescent_ && !ReadsWait(); }

 private:
  // Time since this or that, in ticks.
  struct ElectionTimer {
    int elapsed = 0;        // since a leader was heard, a vote given or a campaign begun
    int timeout = 0;        // when to campaign; drawn anew each time
    int since_leader = 0;   // since a leader was heard; beyond the election timeout all the same
    int promised = 0;       // until the last promise not to vote runs out
    int campaigns = 0;      // since a leader was last known; pre-votes do not count
    bool deferred = false;  // the timeout was extended for another node's campaign
  };

  // What gathers for the next Ready, apart from the log.
  struct Outbox {
    std::vector<OutgoingMessage> now;
    std::vector<OutgoingMessage> waiting;  // for the hard state
    std::vector<ReadConfirmed> reads_confirmed;
    std::vector<ReadRefused> reads_refused;
    std::vector<NodeId> snapshot_wanted_by;
    std::optional<Overwritten> overwritten;
    std::vector<PeerNotice> notices;
  };

  // A snapshot on its way into the place of the log.
  struct Install {
    SnapshotMark mark;
    bool given = false;  // to the driver
  };

  Leading* leading() { return std::get_if<Leading>(&role_); }
  const Leading* leading() const { return std::get_if<Leading>(&role_); }
  Campaigning* campaigning() { return std::get_if<Campaigning>(&role_); }

  // inputs.cc
  bool AdmitHigherTerm(const Message& message);
  void AnswerLowerTerm(const Message& message);
  void TickFollower();
  void TickLeader(Leading& leading);
  // Sends as this node in its present term, now or once that term is durable.
  void Send(NodeId to, OutgoingBody body);
  void Report(const PeerNotice& notice);
  void NoteDropped(NodeId from, Term term, std::string_view why);

  // election.cc
  bool MayCampaign() const;
  // Something that this node has acknowledged before it forgot the group.
  bool LacksWhatItHad() const;
  // Another candidate is to be ignored: this node leads, or has heard its leader lately (4.2.3).
  bool Sticky() const;
  void BecomeFollower(Term term, NodeId leader);
  void SetLeader(NodeId leader);
  void PreCampaign();
  void Campaign(bool transfer);
  void AskForVotes(Term term, bool pre_vote, bool transfer);
  void RecordVote(NodeId from, bool granted);
  void BecomeLeader();
  // This node has granted a pre-vote to a distant node, whose log may be longer.
  void DeferTo(NodeId candidate, bool longer_log);
  void OnVoteRequest(const Message& message, const VoteRequest& request);
  void OnVoteReply(const Message& message, const VoteReply& reply);
  void ResetElectionTimer();
  // How long another voter may take to answer, or to be heard.
  int PeerTimeout() const { return options_.election_timeout_ticks + round_trip_ticks_; }
  // How long this node waits before it campaigns, or campaigns again.
  int ElectionTimeout() const;
  // Lets others go first: a leader that is there, or candidates.
  void HoldBack() { timer_.elapsed = -2 * PeerTimeout(); }

  // replication.cc
  Index AppendLocal(EntryKind kind, Bytes payload);
  // Commits what a quorum has, if it is of this term (5.4.2). May end the leadership.
  void CommitReached();
  void ReplicateToAll(Leading& leading);
  void ReplicateTo(Progress& follower);
  bool IsCaughtUp(const Progress& follower) const;
  // Of the log, which it has yet to acknowledge.
  std::uint64_t LagBytes(const Progress& follower) const {
    return log_.BytesIn({follower.match.Next(), log_.last().Next()});
  }
  // Instead of entries. Not before the state has what it must have.
  void WantSnapshot(Progress& follower);
  void SendRange(Progress& follower, Term previous_term, Index end);
  void SendCommitAlone(Progress& follower);
  // A round of heartbeats begins; its echoes confirm reads and the lease.
  void NextRound(Leading& leading);
  void SendHeartbeat(const Leading& leading, Progress& follower, bool quiesce);
  void BroadcastHeartbeat(Leading& leading, bool quiesce);
  void OnAppendReply(NodeId from, const AppendReply& reply);
  void OnHeartbeatReply(NodeId from, const HeartbeatReply& reply);
  // The follower has lost entries that it acknowledged; its log agrees up to `agreed` at most.
  void OnRolledBack(Leading& leading, Progress& follower, Index agreed);

  // following.cc
  void HeardLeader(NodeId from);
  void OnAppendRequest(NodeId from, AppendRequest request);
  void OnHeartbeat(NodeId from, const Heartbeat& heartbeat);
  void AppendFromLeader(std::vector<Entry> entries);
  void CutLog(Index first);
  void FollowCommit(Index index);
  void OweReply(Index match);

  // membership.cc
  void AppendConfiguration(Configuration configuration);
  void NoteJoined(Leading& leading) const;
  // A configuration in force may just have been committed: leaves a joint one, or this node.
  void ConfigurationCommitted();
  void LeaveLeadership(Leading& leading);

  // read_index.cc
  bool KnowsCommitted(const Leading& leading) const;
  void StartReads(Leading& leading);
  void AskQuorum(Leading& leading);
  void TickReads(Leading& leading);
  void ConfirmReads(Leading& leading);
  void AnswerRead(const ReadWaiter& waiter, std::optional<Index> index);
  void RefuseReads(Leading& leading);
  void ForwardReads();
  void RefuseForwarded();
  bool LeaseValid(const Leading& leading) const;
  // What this node's settings promise a leader with each heartbeat reply; 0 without leases.
  std::uint64_t OwnPromiseUs() const;
  void NotePromise(Leading& leading, Progress& follower, const HeartbeatReply& reply);
  bool AreMajority(Leading& leading, NodeId asker) const;
  void OnReadIndexRequest(NodeId from, const ReadIndexRequest& request);
  void OnReadIndexReply(const ReadIndexReply& reply);

  // transfer.cc
  void TickTransfer(Leading& leading);
  void AdvanceTransfer(Leading& leading);
  void OnTimeoutNow();

  // snapshot.cc
  void OnSnapshotRequest(NodeId from, SnapshotRequest request);

  // quiescence.cc
  bool MayQuiesce(const Leading& leading) const;
  void TickQuiescence(Leading& leading);
  bool ReadsWait() const;
  // A read is about to begin.
  void Doze();

  // forcing.cc
  bool HasYielded() const;

  // output.cc
  void EmitReply(Ready& ready);
  void EmitWaiting(Ready& ready);
  bool ReplyReleasable() const;
  Index AppliableEnd() const;

  const CoreOptions options_;
  Random random_;
  LogTerms log_;
  ConfigurationTracker configurations_;
  PersistQueue disk_;
  LatencySampler disk_latency_;
  Term term_;
  NodeId vote_;
  LogEnd forgotten_;
  NodeId leader_;
  Index commit_;
  Index given_;    // committed entries up to here were given to the driver
  Index applied_;  // reported by it
  Index ahead_;    // what it has besides, of this leadership
  RoleState role_;
  ElectionTimer timer_;
  std::uint64_t ticks_ = 0;
  int round_trip_ticks_ = 0;
  bool quiescent_ = false;
  int dozing_ticks_ = 0;           // that reads have waited while it sleeps
  bool work_ = false;              // TakeReady has followers to serve or reads to start
  std::optional<Index> owed_;      // an AppendReply to leader_, up to here; none without one
  std::uint64_t heard_round_ = 0;  // the newest heartbeat round of this term's leader
  std::uint64_t messages_dropped_ = 0;
  std::uint64_t follower_rollbacks_ = 0;
  std::optional<Install> install_;
  ForwardedReads forwarded_;
  Outbox out_;
  LeadershipChange announced_;
};

}  // namespace flotilla::raft
