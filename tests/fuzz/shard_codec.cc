// What nodes say to each other beside consensus, and what they keep in small files and fields.
//
// input: u8 which codec | bytes
//   0..15:    one of the codecs in FuzzCodec()
//   above:    the number of a PeerMethod that has two forms
// The body of a peer call is read in both forms.

#include <map>

#include "base/coding.h"
#include "kv/format/command.h"
#include "node/control/replication_watch.h"
#include "node/wire_v1/translator.h"
#include "shard/admin/admin.h"
#include "shard/bootstrap/formation_codec.h"
#include "shard/datadir/identity.h"
#include "shard/lost_writes/lost_writes_calls.h"
#include "shard/wire/forward_codec.h"
#include "tests/fuzz/fuzz.h"
#include "tests/shard/wire/peer_samples.h"

namespace flotilla::fuzz {
namespace {

constexpr MonoTime kNow{std::chrono::seconds(100)};

class NoSink final : public AnswerSink {
 public:
  void OnAnswers(std::vector<GatewayAnswer>) override {}
};

std::string EncodeRequests(ForwardedRequests forwarded) {
  auto batch =
      std::make_shared<PendingBatch>(std::move(forwarded.requests), std::make_shared<NoSink>());
  std::vector<Ticket> tickets;
  for (std::uint32_t slot = 0; slot < batch->size(); ++slot) tickets.push_back({batch, slot});
  return EncodeForwardedRequests(forwarded.group, tickets, kNow);
}

StatusOr<std::pair<AdminRequest, Duration>> DecodeAdmin(std::string_view bytes) {
  Duration left{};
  ASSIGN_OR_RETURN(AdminRequest request, DecodeAdminRequest(bytes, left));
  return std::pair(std::move(request), left);
}

StatusOr<raft::Configuration> DecodeConfiguration(std::string_view bytes) {
  raft::Configuration configuration;
  if (raft::DecodeConfiguration(bytes, configuration)) return configuration;
  return Error(Reason::kBadRequest, "no configuration");
}

// One record after the other, as a file has them.
StatusOr<std::pair<LostSuffix, raft::Entry>> DecodeLost(std::string_view bytes) {
  Reader reader(bytes);
  std::string_view suffix;
  std::pair<LostSuffix, raft::Entry> lost;
  if (!reader.Prefixed(suffix) || !DecodeLostSuffix(suffix, lost.first) ||
      !DecodeLostEntry(reader.rest(), lost.second)) {
    return Error(Reason::kBadRequest, "no records");
  }
  static_cast<void>(ReadLostWrites(lost.second).ok());
  return lost;
}

std::string EncodeLost(const std::pair<LostSuffix, raft::Entry>& lost) {
  std::string bytes;
  AppendPrefixed(bytes, EncodeLostSuffix(lost.first).substr(kLostFrameBytes));
  std::string entry;
  AppendLostEntry(entry, lost.second);
  return bytes + entry.substr(kLostFrameBytes);
}

std::string SeedLost() {
  kv::CommandBatchWriter batch(Timestamp(7));
  batch.Add(kv::EncodeCommand({.ops = {{.key = "k", .value = "v"}}}));
  const raft::Entry entry{.term = raft::Term(3),
                          .index = raft::Index(9),
                          .kind = raft::EntryKind::kCommand,
                          .payload = std::move(batch).Finish()};
  return EncodeLost({DescribeLost(GroupId(7), {entry}), entry});
}

LostAnswer SeedLostAnswer() {
  LostAnswer answer;
  LostSuffix& suffix = answer.suffixes.emplace_back();
  suffix.group = GroupId(7);
  suffix.writes = 2;
  answer.page.writes = {{.timestamp = Timestamp(9), .key = "k", .value = "v", .ttl_ms = 5}};
  answer.page.more = true;
  return answer;
}

// A row of the directory, behind its key.
StatusOr<DirectoryRow> DecodeDirectoryRow(std::string_view bytes) {
  Reader reader(bytes);
  std::string_view key;
  if (!reader.Prefixed(key)) return Error(Reason::kBadRequest, "no key");
  return DecodeRow(key, reader.rest());
}

std::string EncodeDirectoryRow(const DirectoryRow& row) {
  std::string bytes;
  AppendPrefixed(bytes, RowKey(row));
  return bytes + EncodeRow(row);
}

std::string SeedRow(ClusterVersion version) {
  KeyspaceDescriptor keyspace;
  keyspace.id = kv::KeyspaceId(7);
  keyspace.name = "orders";
  keyspace.replication.mode = ReplicationMode::kAsync;
  std::string bytes;
  AppendPrefixed(bytes, RowKey(keyspace));
  return bytes + EncodeRow(keyspace, version);
}

void FuzzCodec(std::uint8_t which, std::string_view bytes) {
  switch (which) {
    case 0:
      return ExpectStable(
          bytes,
          [](std::string_view body) {
            return DecodeForwardedRequests(Bytes(std::string(body)), kNow);
          },
          EncodeRequests);
    case 1:
      return ExpectStable(bytes, DecodeForwardedAnswers, EncodeForwardedAnswers);
    case 2:
      return ExpectStable(bytes, DecodeAdmin, [](const std::pair<AdminRequest, Duration>& call) {
        return EncodeAdminRequest(call.first, call.second);
      });
    case 3:
      return ExpectStable(bytes, DecodeAdminResult, EncodeAdminResult);
    case 4:
      return ExpectStable(bytes, DecodeHello, EncodeHello);
    case 5:
      return ExpectStable(bytes, DecodeFoundingCall, EncodeFoundingCall);
    case 6:
      return ExpectStable(bytes, DecodeJoinCall, EncodeJoinCall);
    case 7:
      return ExpectStable(bytes, DecodeAdmission, EncodeAdmission);
    case 8:
      return ExpectStable(bytes, DecodeMembers, EncodeMembers);
    case 9:
      return ExpectStable(
          bytes, [](std::string_view text) { return DecodeIdentity(text); }, EncodeIdentity);
    case 10:
      return ExpectStable(bytes, DecodeConfiguration, raft::EncodeConfiguration);
    case 11:
      return ExpectStable(bytes, DecodeLost, EncodeLost);
    case 12:
      return ExpectStable(bytes, DecodeLostRequest, EncodeLostRequest);
    case 13:
      return ExpectStable(bytes, DecodeLostAnswer, EncodeLostAnswer);
    case 14:
      return ExpectStable(bytes, DecodeReplicationNews, EncodeReplicationNews);
    case 15:
      return ExpectStable(bytes, DecodeDirectoryRow, EncodeDirectoryRow);
    default:
      return;
  }
}

// Once a body has been translated, translating it back and forth no longer changes it.
void FuzzTranslation(std::uint32_t method, std::string_view bytes) {
  const raft::LegacyForm* const form = wire_v1::Translator().FindByMethod(method);
  if (form == nullptr) return;
  // Version 1 rounds rates, and cannot hold very large ones.
  const bool exact = method != static_cast<std::uint32_t>(raft::PeerMethod::kNodeStats) &&
                     method != static_cast<std::uint32_t>(raft::PeerMethod::kSurvey);
  const Bytes input{std::string(bytes)};
  for (const raft::LegacyForm::Body& body : {form->request, form->response}) {
    for (const Bytes& current : {input, body.from_legacy(input)}) {
      const Bytes legacy = body.to_legacy(current);
      const Bytes again = body.to_legacy(body.from_legacy(legacy));
      CHECK(!exact || again == legacy) << method;
    }
  }
}

// The method whose body the codec `which` of FuzzCodec() handles; otherwise `which` itself.
std::uint32_t MethodOf(std::uint8_t which) {
  using enum raft::PeerMethod;
  static const std::map<std::uint8_t, raft::PeerMethod> methods{
      {0, kForwardRequests}, {1, kForwardAnswers}, {2, kAdmin},       {3, kAdmin},
      {4, kHello},           {5, kFound},          {6, kJoin},        {7, kJoin},
      {12, kLostWrites},     {13, kLostWrites},    {14, kReplication}};
  const auto found = methods.find(which);
  return found == methods.end() ? which : static_cast<std::uint32_t>(found->second);
}

Members TwoMembers() {
  return {
      .next_node = NodeId(3),
      .records = {{.node = NodeId(1), .uuid = NodeUuid(11), .address = "n1:1"},
                  {.node = NodeId(2), .uuid = NodeUuid(22), .address = "n2:1", .promote = true}},
      .removed = {NodeUuid(33)}};
}

std::string SeedRequests() {
  std::vector<GatewayRequest> requests(7);
  requests[0].call = WriteCall{.command = Bytes("command")};
  requests[1].call = GetCall{.key = "k"};
  requests[2].call =
      BatchGetCall{.keys = {"a", "", "c"}, .lock = LockRequest{.owner = {.txn = kv::TxnId(5)}}};
  ScanCall scan;
  scan.request = {.start = "a", .end = "z", .reverse = true, .limit = 17, .keys_only = true};
  scan.request.first_slot = 3;
  requests[3].call = scan;
  AggregateCall aggregate;
  aggregate.request = {
      .start = "a", .filter = kv::ValueFilter::kContains, .filter_value = "7", .sum = true};
  requests[4].call = aggregate;
  HistoryCall history;
  history.request = {.key = "k", .before = Timestamp(9), .limit = 3};
  requests[5].call = history;
  requests[6].call = UnlockCall{.key = "k", .txn = kv::TxnId(5)};
  for (GatewayRequest& request : requests) request.deadline = kNow + std::chrono::seconds(2);
  return EncodeRequests({.group = kFirstDataGroup, .requests = std::move(requests)});
}

std::string SeedAnswers() {
  std::vector<GatewayAnswer> answers(7);
  answers[0].status = Error(Reason::kNotLeader, "ask n2", {{"leader_node", "2"}});
  answers[1].result = kv::WriteResult{.timestamp = Timestamp(7), .affected = 3};
  answers[2].result = kv::GetResult{.found = true, .value = "v", .version = Timestamp(5)};
  answers[3].result = std::vector<kv::GetResult>(2);
  kv::ScanPage page{.more = true, .resume_key = "l"};
  page.rows.push_back({.key = "k", .value = "v", .version = Timestamp(9)});
  page.locked.push_back({.start = "a", .end = "l", .as_of = Timestamp(8)});
  answers[4].result = page;
  answers[5].result = kv::AggregatePage{.keys = 3, .sum = -7, .more = true, .resume = "r"};
  kv::HistoryPage versions{.complete_since = Timestamp(4)};
  versions.versions.push_back({.timestamp = Timestamp(8),
                               .transaction = kv::TxnId(7),
                               .value = "v",
                               .superseded = kv::Successor{.timestamp = Timestamp(9)}});
  answers[6].result = versions;
  return EncodeForwardedAnswers(answers);
}

}  // namespace

void Fuzz(std::string_view input) {
  if (input.empty()) return;
  FuzzCodec(static_cast<std::uint8_t>(input[0]), input.substr(1));
  FuzzTranslation(MethodOf(static_cast<std::uint8_t>(input[0])), input.substr(1));
}

std::vector<std::string> Seeds() {
  const Founding founding{.cluster = ClusterId(5), .members = TwoMembers()};
  AdminResult result;
  result.node = NodeId(2);
  result.index = raft::Index(9);
  result.members = {{.node = NodeId(1), .address = "n1:1", .voter = true, .match = raft::Index(8)}};
  AdminRequest add;
  add.verb = AdminVerb::kAddAddress;
  add.address = "n3:1";
  AdminRequest replace;
  replace.verb = AdminVerb::kReplaceVoter;
  replace.group = kDirectoryGroup;
  replace.node = NodeId(4);
  replace.replaced = NodeId(2);
  const std::vector<std::string> bodies = {
      SeedRequests(),
      SeedAnswers(),
      EncodeAdminRequest(add, std::chrono::seconds(3)),
      EncodeAdminResult(result),
      EncodeHello({.uuid = NodeUuid(11),
                   .address = "n1:1",
                   .expect = 3,
                   .cluster = ClusterId(5),
                   .founding = EncodeFounding(founding),
                   .heard_of = {"n2:1", "n3:1"}}),
      EncodeFoundingCall({.coordinator = NodeUuid(11), .founding = founding}),
      EncodeJoinCall({.uuid = NodeUuid(33), .address = "n3:1"}),
      EncodeAdmission({.status = absl::OkStatus(),
                       .cluster = ClusterId(5),
                       .node = NodeId(3),
                       .members = TwoMembers()}),
      EncodeMembers(TwoMembers()),
      EncodeIdentity(
          {.uuid = NodeUuid(11), .cluster = ClusterId(5), .node = NodeId(1), .founding = founding}),
      raft::EncodeConfiguration(FoundedGroups(founding).front().configuration),
      SeedLost(),
      EncodeLostRequest({.verb = LostVerb::kRead, .name = "7-3-10", .from = {.offset = 8}}),
      EncodeLostAnswer(SeedLostAnswer()),
      EncodeReplicationNews({.about = {.keyspace = kv::kDefaultKeyspace, .group = {}},
                             .version = Timestamp(9),
                             .patience = std::chrono::seconds(2)}),
      SeedRow(kNewestClusterVersion)};
  std::vector<std::string> seeds;
  for (std::size_t i = 0; i < bodies.size(); ++i) {
    seeds.push_back(std::string(1, static_cast<char>(i)) + bodies[i]);
  }
  seeds.push_back(seeds.back().front() + SeedRow(kFirstClusterVersion));
  seeds.push_back("\x02" + EncodeAdminRequest(replace, std::chrono::seconds(3)));
  for (const peer_samples::Sample& sample : peer_samples::All()) {
    const raft::LegacyForm& form =
        *wire_v1::Translator().FindByMethod(static_cast<std::uint32_t>(sample.method));
    const Bytes legacy =
        (sample.response ? form.response : form.request).to_legacy(Bytes(sample.body));
    seeds.push_back(static_cast<char>(sample.method) + sample.body);
    seeds.push_back(static_cast<char>(sample.method) + std::string(legacy.view()));
  }
  return seeds;
}

}  // namespace flotilla::fuzz
