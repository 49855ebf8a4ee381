// The transactions that are one write of the store, and so need no reads before their commit.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <set>
#include <string_view>
#include <vector>

#include "server/etcd/api/backend.h"

namespace flotilla::etcd {

struct SingleWrite {
  // It points into the request.
  kv::CommandView command;
  std::shared_ptr<WriteGuards> guards = nullptr;
  // The transaction that each predicate of the command stands for.
  std::vector<const pb::TxnRequest*> predicates = {};
  // The ranges of all branches that name a revision. The command does not read them.
  std::vector<const pb::RangeRequest*> past_ranges = {};
  // If the result cannot report all predicates, the command's last reads are these compared keys.
  std::set<std::string_view> compared = {};
  // Set if deletions leave out keys that are put afterwards, so that the result counts too few. It
  // owns the bounds of their parts.
  std::shared_ptr<std::deque<std::string>> spared = nullptr;
};

// The whole request as a branching command, with a read for each key that KeyReadBy() names, or
// with no reads at all. Returns nothing if a plain command will do, if its keys span shards, or if
// it keeps the value or the lease of a key that it has deleted.
std::optional<SingleWrite> AsBranchingWrite(const pb::TxnRequest& request, const Keyspace& keyspace,
                                            const DirectoryImage& image);
// The same for a delegate, which can evaluate it across shards, and stores only its net effect.
std::optional<SingleWrite> AsDelegatedWrite(const pb::TxnRequest& request, const Keyspace& keyspace,
                                            const DirectoryImage& image);
// The key whose state before the transaction the operation's response needs, if it is just one.
const std::string* KeyReadBy(const pb::RequestOp& op);

// The writes of the `success` branch, with conditions that hold exactly if the comparisons do.
std::optional<SingleWrite> AsSingleWrite(const pb::TxnRequest& request, const Keyspace& keyspace);

}  // namespace flotilla::etcd
