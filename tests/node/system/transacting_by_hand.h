// TransactingByHand: a cluster on which a test takes the steps of transactions itself.
#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "base/timestamp.h"
#include "kv/format/key_codec.h"
#include "kv/format/txn_command.h"
#include "tests/node/system/transacting.h"

namespace flotilla {

// Steps of a transaction by hand, as a coordinator and a settler take them.
class TransactingByHand : public Transacting {
 public:
  using Transacting::Transacting;

  static kv::TxnPart At(kv::KeyspaceId keyspace, const std::string& key) {
    const std::string encoded = kv::EncodeKey(keyspace, key);
    return {.first = encoded, .last = encoded};
  }
  template <class Step>
  GatewayAnswer Take(int node, kv::TxnId txn, const std::string& key, Step step) {
    return Ask(node, WriteCall{.command = Bytes(kv::EncodeTxnCommand(
                                   {.key = key, .txn = txn, .step = std::move(step)}))});
  }
  // One part with one write; the first of them has the record.
  GatewayAnswer Prepare(const Txn& txn, const std::vector<kv::TxnPart>& parts, std::uint32_t part,
                        std::uint64_t within_ms, NodeId coordinator = {}) {
    kv::TxnPrepare prepare{.anchor = parts[0].first,
                           .part = part,
                           .valid_until_ms = MillisecondsOf(txn->start()) + within_ms,
                           .coordinator = coordinator};
    prepare.writes.push_back({.key = parts[part].first, .value = "1"});
    if (part == 0) prepare.parts = parts;
    return Take(0, txn->id(), parts[part].first, std::move(prepare));
  }
  // All that a settler does once the transaction's time is up. Not committed: rolled back.
  void Settle(int node, kv::TxnId txn, const std::vector<kv::TxnPart>& parts, bool commits) {
    Timestamp commit;
    const std::uint64_t until_ms = MillisecondsOf(Timestamp(txn.value())) + 60'000;
    for (std::uint32_t part = 0; part < parts.size(); ++part) {
      const GatewayAnswer fenced = Take(node, txn, parts[part].first,
                                        kv::TxnFence{.part = part, .valid_until_ms = until_ms});
      ASSERT_TRUE(fenced.status.ok()) << fenced.status;
      if (commits) commit = std::max(commit, fenced.origin.timestamp);
    }
    const GatewayAnswer decided = Take(node, txn, parts[0].first,
                                       kv::TxnDecide{.commit = commit, .valid_until_ms = until_ms});
    EXPECT_EQ(ReasonOf(decided.status), commits ? Reason::kNone : Reason::kTxnAborted);
    for (const kv::TxnPart& part : parts) {
      const GatewayAnswer resolved =
          Take(node, txn, part.first, kv::TxnResolve{.commit = commit, .last = part.last});
      ASSERT_TRUE(resolved.status.ok()) << resolved.status;
    }
  }
  void Drop(const std::string& keyspace, Duration takes = {}) {
    const DirectoryAnswer dropped = Change(0, DropKeyspaceCall{.name = keyspace});
    ASSERT_TRUE(dropped.status.ok()) << dropped.status;
    world_.RunFor(takes);
    EXPECT_EQ(AwaitJob(0, dropped.job)->state, JobState::kDone);
  }
  Timestamp VersionOf(const std::string& key) {
    const GatewayAnswer got = Ask(0, GetCall{.keyspace = keyspace_, .key = key});
    const auto* result = std::get_if<kv::GetResult>(&got.result);
    return result != nullptr && result->found ? result->version : Timestamp();
  }
};

}  // namespace flotilla
