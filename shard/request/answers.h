// Results of the state machine as answers of the gateway, and the errors that several parts give.
#pragma once

#include <vector>

#include "base/status.h"
#include "kv/format/txn_command.h"
#include "kv/store.h"
#include "shard/api/gateway.h"
#include "shard/request/pending_batch.h"
#include "shard/request/request_kinds.h"

namespace flotilla {

using kv::GuardFailure;
Status GuardError(GuardFailure failure);
std::optional<GuardFailure> GuardFailureOf(const Status& status);
// Whether a branching command was refused, and a transaction should run in its place.
inline bool IsTooLargeForOneEntry(const Status& status) {
  return ReasonOf(status) == Reason::kBatchTooLarge && !GuardFailureOf(status);
}

// What a write gets whose outcome is kConditionFailed or kTooLarge.
Status Declined(const kv::WriteResult& result);
// A condition that failed, an expired session and keys that `store` does not hold become error
// statuses; the last names what it does hold.
GatewayAnswer WriteAnswer(const kv::WriteResult& result, const kv::Store& store, GroupId group,
                          NodeId node);

// Evaluates reads on the store as it is, gets of one keyspace together; but for those that lock,
// and looks at records of transactions, which the replica answers. Those come back that have to
// wait for a transaction; eventual ones wait for none. `origin`: but for the timestamp. Large
// answers leave on the way: no more than one batch may have is held here.
struct Blocked {
  Ticket ticket;
  kv::Obstacle obstacle;  // without a key: none is in the way, but versions that are gone
};
struct ReadRules {
  Timestamp at = {};                // of reads that name no time; zero: of the newest
  bool too_old_is_blocked = false;  // another replica may have what is gone here
  // If set, nothing waits for the disk: the reads that would are added here, without an answer.
  std::vector<Ticket>* not_in_memory = nullptr;
};
std::vector<Blocked> ReadAnswers(kv::Store& store, const std::vector<Ticket>& tickets,
                                 const AnswerOrigin& origin, AnswerCollector& answers,
                                 const ReadRules& rules = {});

// `leader` may be zero.
Status NotLeaderError(GroupId group, NodeId leader);
// Whom such an error names; none: nobody.
NodeId LeaderNamedBy(const Status& not_leader);

// What a node answers that stops, and one that is of the cluster no more.
Status StoppingError();
Status LeftError();

// What a request gets whose deadline has passed or that was given up: a write in flight may have
// happened.
Status GivenUp(bool in_flight_write, std::string_view why);

}  // namespace flotilla
