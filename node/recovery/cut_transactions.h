// CutTransactions: finds and decides the transactions that were committing in a lost shard.
//
// The intent resolver would roll such a transaction back if its record or one of its parts is gone,
// even if another part is already committed. A version that carries the transaction's id proves
// the commit, so this class looks for one first. The resolver is paused meanwhile.
//
// The methods run on the strand of the caller's scope.
#pragma once

#include <cstdint>
#include <map>

#include "node/recovery/recovery_peers.h"
#include "shard/directory/image.h"
#include "shard/txn/calls.h"

namespace flotilla {

class CutTransactions {
 public:
  // Both outlive this object.
  CutTransactions(RecoveryPeers* peers, TxnCalls* calls) : peers_(peers), calls_(calls) {}

  // Adds the transactions that an interrupted run has listed and not decided.
  void Resume(const DirectoryImage& image, const internal::RecoveryReport& report);
  // Adds the unresolved transactions that touch a shard of `report`. If `before` is not zero, it
  // adds only those that began earlier. It needs no quorum and changes nothing.
  Task<Status> Find(const ReplicaSurvey* survey, const internal::RecoveryReport* report,
                    Timestamp before);
  // Commits or rolls back all that were found. After an error it can be repeated.
  Task<Status> Decide();
  // Merges what is known into `report`.
  void Report(const DirectoryImage& image, internal::RecoveryReport& report) const;

 private:
  struct Cut {
    internal::RecoveryTransaction found;
    bool decided = false;
  };

  Task<Status> FindCommits();
  // Returns the commit timestamp, or zero.
  Task<StatusOr<Timestamp>> DecideOne(const internal::RecoveryTransaction* txn);

  RecoveryPeers* const peers_;
  TxnCalls* const calls_;
  std::map<std::uint64_t, Cut> cut_;
  bool truncated_ = false;
};

}  // namespace flotilla
