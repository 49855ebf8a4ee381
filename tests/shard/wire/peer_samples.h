// Bodies of peer calls for tests and fuzz seeds. Between them they set every field. The golden
// bytes in wire_v1_test.cc belong to these values, so add samples instead of changing them.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "kv/txn/locks.h"
#include "node/control/node_stats.h"
#include "node/control/replication_watch.h"
#include "raft/peer_calls.h"
#include "shard/admin/admin.h"
#include "shard/bootstrap/formation_codec.h"
#include "shard/lost_writes/lost_writes_calls.h"
#include "shard/vacuum/readers.h"
#include "shard/wire/forward_codec.h"
#include "shard/wire/wait_report.h"

namespace flotilla::peer_samples {

inline constexpr MonoTime kNow{std::chrono::seconds(100)};

class NullSink final : public AnswerSink {
 public:
  void OnAnswers(std::vector<GatewayAnswer>) override {}
};

inline const LockRequest kLock{
    .owner = {.txn = kv::TxnId(5), .coordinator = NodeId(3), .since = kv::TxnId(4)},
    .strength = LockStrength::kShare,
    .patience = LockPatience::kNoWait,
    .within = std::chrono::milliseconds(250),
    .keys_only = true,
    .early = true};

inline std::vector<GatewayRequest> AllKinds() {
  std::vector<GatewayRequest> requests(8);
  requests[0].call = WriteCall{.command = Bytes("command")};
  requests[1].call = GetCall{.keyspace = kv::KeyspaceId(3),
                             .consistency = kv::Consistency::kLinearizable,
                             .key = std::string("k\0ey", 4),
                             .as_of = Timestamp(71)};
  requests[1].answer_bytes_max = 5'000;
  requests[2].call = BatchGetCall{.keyspace = kv::KeyspaceId(1),
                                  .consistency = kv::Consistency::kEventual,
                                  .keys = {"a", "", "c"},
                                  .as_of = Timestamp(72),
                                  .lock = kLock};
  ScanCall scan;
  scan.request = {.keyspace = kv::KeyspaceId(1),
                  .start = "a",
                  .end = "z",
                  .reverse = true,
                  .as_of = Timestamp(73),
                  .limit = 17,
                  .keys_only = true,
                  .first_slot = 5,
                  .past_last_slot = 700,
                  .paced = true};
  requests[3].call = scan;
  AggregateCall aggregate;
  aggregate.request = {.keyspace = kv::KeyspaceId(9 | kv::kHashedBit),
                       .start = "a",
                       .end = "z",
                       .as_of = Timestamp(74),
                       .first_slot = 5,
                       .past_last_slot = 700,
                       .filter = kv::ValueFilter::kContains,
                       .filter_value = "7",
                       .sum = true,
                       .resume = "r"};
  requests[4].call = aggregate;
  HistoryCall history;
  history.request = {
      .keyspace = kv::KeyspaceId(1), .key = "k", .before = Timestamp(76), .limit = 9};
  requests[6].call = history;
  requests[5].call = TxnRecordCall{.anchor = "anchor", .txn = kv::TxnId(75)};
  requests[7].call = UnlockCall{.key = "locked", .txn = kv::TxnId(77)};
  for (GatewayRequest& request : requests) request.deadline = kNow + std::chrono::seconds(2);
  return requests;
}

inline std::string EncodeAllKinds(std::vector<GatewayRequest> requests = AllKinds()) {
  auto batch = std::make_shared<PendingBatch>(std::move(requests), std::make_shared<NullSink>());
  std::vector<Ticket> tickets;
  for (std::uint32_t slot = 0; slot < batch->size(); ++slot) tickets.push_back({batch, slot});
  return EncodeForwardedRequests(kFirstDataGroup, tickets, kNow);
}

inline kv::TxnRecord Staged() {
  return {.timestamp = Timestamp(5),
          .valid_until_ms = 6,
          .parts = {{.first = "a", .last = "b"}, {.first = "c", .last = "d"}}};
}

inline std::vector<GatewayAnswer> AllAnswers() {
  std::vector<GatewayAnswer> answers(9);
  for (std::size_t i = 0; i < answers.size(); ++i) {
    answers[i].id = 10 + i;
    answers[i].origin = {.group = GroupId(2), .node = NodeId(3), .timestamp = Timestamp(4)};
  }
  answers[0].status = Error(Reason::kConditionFailed, "no", {{"actual_version", "7"}});
  kv::WriteResult write;
  write.timestamp = Timestamp(55);
  write.affected = 6;
  write.outcome = kv::WriteOutcome::kRepeated;
  write.obstacle = std::make_shared<const kv::Obstacle>(kv::Obstacle{.key = "from here on"});
  answers[1].result = write;
  answers[1].tried_before = true;
  answers[2].result =
      kv::GetResult{.found = true, .value = "v", .version = Timestamp(8), .expires_at_ms = 9};
  answers[3].result = std::vector<kv::GetResult>{{}, {.found = true, .value = "w", .version = {}}};
  kv::ScanPage page;
  page.rows.push_back({.key = "k", .value = "v", .version = Timestamp(1), .expires_at_ms = 0});
  page.more = true;
  page.resume_key = "k2";
  answers[4].result = page;
  answers[5].result = kv::AggregatePage{
      .keys = 3, .bytes = 300, .sum = -7, .not_integers = 1, .more = true, .resume = "r"};
  answers[6].result = TxnRecordResult{.record = Staged()};
  answers[7].result = TxnRecordResult();
  kv::HistoryPage history{.more = true, .complete_since = Timestamp(3)};
  history.versions.push_back({.timestamp = Timestamp(9), .kind = kv::VersionKind::kDeleted});
  history.versions.push_back({.timestamp = Timestamp(8),
                              .transaction = kv::TxnId(7),
                              .expires_at_ms = 11,
                              .value = "v",
                              .superseded = kv::Successor{.timestamp = Timestamp(9),
                                                          .kind = kv::VersionKind::kDeleted,
                                                          .transaction = kv::TxnId(6)}});
  answers[8].result = history;
  return answers;
}

// The fields that AllKinds() leaves at their defaults.
inline std::vector<GatewayRequest> RareRequests() {
  std::vector<GatewayRequest> requests = AllKinds();
  for (GatewayRequest& request : requests) request.read_by = ReadBy::kConfirmed;
  std::get<GetCall>(requests[1].call).reader = kLock.owner;
  auto& get = std::get<BatchGetCall>(requests[2].call);
  get.lock.reset();
  get.reader = kLock.owner;
  auto& scan = std::get<ScanCall>(requests[3].call);
  scan.consistency = kv::Consistency::kProvisional;
  scan.request.keys_only = false;
  scan.lock =
      LockRequest{.owner = kLock.owner, .patience = LockPatience::kSkipLocked, .early = true};
  scan.reader = kLock.owner;
  requests[4].call = WriteCall{.command = Bytes("second")};
  requests.resize(5);
  return requests;
}

// The fields that AllAnswers() leaves at their defaults.
inline std::vector<GatewayAnswer> RareAnswers() {
  std::vector<GatewayAnswer> answers(4);
  answers[1].result = kv::WriteResult{.outcome = kv::WriteOutcome::kRepeated};
  answers[2].result =
      std::vector<kv::GetResult>{{.skipped = true}, {.found = true, .proposed = true}};
  answers[3].result =
      kv::ScanPage{.rows = {{.key = "a", .value = "one", .expires_at_ms = 4}, {.value = "two"}},
                   .locked = {{.start = "a", .end = "c", .as_of = Timestamp(5)}}};
  return answers;
}

inline AdminResult FullAdminResult(const Status& status) {
  return {.status = status,
          .node = NodeId(2),
          .index = raft::Index(7),
          .bytes = 300,
          .members = {{.node = NodeId(1), .address = "a:1", .voter = true, .match = raft::Index(5)},
                      {.node = NodeId(2), .address = "b:1", .match = {}, .active = true},
                      {.node = NodeId(3), .address = "c:1", .match = {}, .in_snapshot = true}},
          .key = "m",
          .outcome = kv::ControlOutcome::kIdle,
          .range = {.start = "a", .end = "b", .epoch = Epoch(3), .frozen = true},
          .durable = raft::Index(6),
          .durable_range = {.start = "a", .end = "c", .epoch = Epoch(2)}};
}

inline LostAnswer FullLostAnswer() {
  return {.suffixes = {{.group = GroupId(7),
                        .term = raft::Term(3),
                        .first = raft::Index(10),
                        .entries = 2,
                        .writes = 4,
                        .bytes = 90,
                        .oldest = Timestamp(8),
                        .newest = Timestamp(9),
                        .damaged = true}},
          .page = {.writes = {{.timestamp = Timestamp(9),
                               .keyspace = kv::KeyspaceId(2),
                               .kind = kv::WriteKind::kDeleteRange,
                               .key = "k",
                               .value = "v",
                               .end = "z",
                               .ttl_ms = 5,
                               .conditional = true,
                               .transaction = kv::TxnId(6)}},
                   .more = true,
                   .next = {.offset = 80, .writes = 1}}};
}

struct Sample {
  std::string name;
  raft::PeerMethod method;
  bool response = false;
  std::string body;  // in the current form
};

inline std::vector<Sample> All() {
  using enum raft::PeerMethod;
  // Texts need not be UTF-8.
  const Status error = Error(Reason::kNotLeader, "no \xff", {{"b", "\xfe"}, {"a", "1"}});
  const Members members{
      .next_node = NodeId(3),
      .records = {{.node = NodeId(2), .uuid = NodeUuid(22), .address = "b:1", .promote = true}},
      .removed = {NodeUuid(33)}};
  const FoundingCall founding{
      .coordinator = NodeUuid(11),
      .founding = {.cluster = ClusterId(5), .members = members, .version = ClusterVersion(2)}};
  const Hello hello{.uuid = NodeUuid(11),
                    .address = "a\xff:1",
                    .expect = 3,
                    .cluster = ClusterId(5),
                    .founding = "record",
                    .heard_of = {"b:1", "c:1"},
                    .members = members,
                    .newest_version = ClusterVersion(2)};
  const JoinCall join{.uuid = NodeUuid(33),
                      .address = "c:1",
                      .member = NodeId(4),
                      .newest_version = ClusterVersion(2)};
  const Admission admission{.status = {},
                            .cluster = ClusterId(5),
                            .node = NodeId(4),
                            .members = members,
                            .cluster_version = ClusterVersion(2)};
  Admission refusal;
  refusal.status = error;
  const AdminRequest admin{.verb = AdminVerb::kReplaceVoter,
                           .group = GroupId(9),
                           .node = NodeId(4),
                           .uuid = NodeUuid(99),
                           .address = "h:1",
                           .promote = true,
                           .control = "split",
                           .replaced = NodeId(5)};
  const ShardStats stats{.group = GroupId(2),
                         .bytes = 300,
                         .keys = 4,
                         .reads_per_s = 1.5,
                         .writes_per_s = 0.25,
                         .behind = {NodeId(3), NodeId(5)},
                         .load_median = "m"};
  const ShardSurvey survey{.group = GroupId(2),
                           .leader = NodeId(3),
                           .bytes = 300,
                           .keys = 4,
                           .reads_per_s = 1.5,
                           .writes_per_s = 0.25};
  const LockOwner other{.txn = kv::TxnId(8), .coordinator = NodeId(1), .since = kv::TxnId(7)};
  const ReplicationNews news{.about = {.keyspace = kv::KeyspaceId(7), .group = GroupId(8)},
                             .version = Timestamp(9),
                             .patience = std::chrono::seconds(2)};
  return {
      {"requests", kForwardRequests, false, EncodeAllKinds()},
      {"rare requests", kForwardRequests, false, EncodeAllKinds(RareRequests())},
      {"answers", kForwardAnswers, false, EncodeForwardedAnswers(AllAnswers())},
      {"rare answers", kForwardAnswers, false, EncodeForwardedAnswers(RareAnswers())},
      {"admin replace", kAdmin, false, EncodeAdminRequest(admin, std::chrono::seconds(3))},
      {"admin list", kAdmin, false, EncodeAdminRequest({}, Duration(0))},
      {"admin result", kAdmin, true, EncodeAdminResult(FullAdminResult(error))},
      {"stats", kNodeStats, false, EncodeNodeStats({.leads = {stats}})},
      {"same stats", kNodeStats, false, EncodeNodeStats({.same = true, .leads = {stats}})},
      {"survey", kSurvey, true, EncodeSurvey({survey})},
      {"waits", kWaits, false, EncodeWaits({{kLock.owner, "key", {other}}})},
      {"no waits", kWaits, false, EncodeWaits({})},
      {"deadlocks", kWaits, true, EncodeDeadlocks({{kv::TxnId(8), {{other, "key"}}}})},
      {"txns", kOpenTxns, false, EncodeTxnIds({kv::TxnId(5), kv::TxnId(8)})},
      {"open txns", kOpenTxns, true, EncodeTxnIds({kv::TxnId(8)})},
      {"reader", kReaders, false, EncodeReader(OldestReader{Timestamp(300), kv::TxnId(5), {}})},
      {"no reader", kReaders, false, EncodeReader(std::nullopt)},
      {"hello", kHello, false, EncodeHello(hello)},
      {"empty hello", kHello, true, EncodeHello({})},
      {"propose", kPropose, false, EncodeFoundingCall(founding)},
      {"found", kFound, false, EncodeFoundingCall(founding)},
      {"join", kJoin, false, EncodeJoinCall(join)},
      {"admission", kJoin, true, EncodeAdmission(admission)},
      {"refusal", kJoin, true, EncodeAdmission(refusal)},
      {"replication", kReplication, false, EncodeReplicationNews(news)},
      {"replication ok", kReplication, true, EncodeReplicationResponse(absl::OkStatus())},
      {"replication error", kReplication, true, EncodeReplicationResponse(error)},
      {"lost request", kLostWrites, false, EncodeLostRequest({LostVerb::kRead, "7-3-10", {8, 2}})},
      {"lost answer", kLostWrites, true, EncodeLostAnswer(FullLostAnswer())},
  };
}

}  // namespace flotilla::peer_samples
