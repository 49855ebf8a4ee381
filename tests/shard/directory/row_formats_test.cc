// The two stored formats of the directory's rows, and which of them an edit uses.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "flotilla/internal/directory_rows.pb.h"
#include "kv/format/command.h"
#include "shard/directory/codec.h"
#include "shard/directory/edits.h"
#include "shard/directory/legacy_row_reader.h"
#include "shard/directory/proto_rows.h"

namespace flotilla {
namespace {

// Spaces are ignored.
std::string RowBytes(std::string hex) {
  std::erase(hex, ' ');
  std::string bytes;
  for (std::size_t i = 0; i < hex.size(); i += 2) {
    bytes.push_back(static_cast<char>(std::stoi(hex.substr(i, 2), nullptr, 16)));
  }
  return bytes;
}

// In these rows, no field has its default, and fields of the same type differ.

ReplicationPolicy FullPolicy() {
  return {.mode = ReplicationMode::kAsync,
          .lag_max = {.time = Duration(300), .bytes = 6, .entries = 7, .refuse = true}};
}

KeyspaceDescriptor FullKeyspace() {
  return {.id = kv::KeyspaceId(7),
          .name = "ks",
          .partitioning = Partitioning::kHash,
          .replicas = 5,
          .apart = {"z", "r"},
          .require = {{"a", "b"}, {"c", "d"}},
          .shards_min = 3,
          .retention = Duration(9),
          .dropping = true,
          .replication = FullPolicy(),
          .learners = 4};
}

ShardDescriptor FullShard() {
  return {.group = GroupId(5),
          .keyspace = kv::KeyspaceId(7),
          .start = "a",
          .end = "\xff",
          .epoch = Epoch(8),
          .voters = {NodeId(1), NodeId(2)},
          .learners = {NodeId(3)},
          .pinned = true,
          .replication = FullPolicy(),
          .placed_learners = {NodeId(4)}};
}

NodeRecord FullNode() {
  return {.node = NodeId(9),
          .uuid = NodeUuid(77),
          .address = "n:1",
          .labels = {{"z", "\xff"}},
          .weight = 200,
          .disk_bytes = 1ULL << 40,
          .role = NodeRole::kDecommissioned};
}

JobRecord FullJob() {
  return {.id = JobId(3),
          .kind = JobKind::kMove,
          .state = JobState::kFailed,
          .step = "s",
          .group = GroupId(5),
          .other = GroupId(6),
          .key = "k",
          .from = NodeId(1),
          .to = NodeId(4),
          .keyspace = kv::KeyspaceId(7),
          .reason = "r",
          .error = "\xff",
          .created = Timestamp(10),
          .updated = Timestamp(11),
          .learner = true,
          .promotes = true};
}

Counters FullCounters() {
  return {.next_keyspace = kv::KeyspaceId(8),
          .next_group = GroupId(100),
          .next_job = JobId(4),
          .next_node = NodeId(10),
          .edition = 300};
}

template <class Row, class Change>
Row ChangedRow(Row row, Change change) {
  change(row);
  return row;
}

struct GoldenRow {
  DirectoryRow row;
  std::string hex;
};

// Every kind of row, with each combination of trailing fields. These bytes never change.
std::vector<GoldenRow> LegacyGoldenRows() {
  const std::string keyspace = "01 07 026b73 02 05 02017a0172 020161016201630164 03 09 01";
  const std::string shard = "01 05 07 0161 01ff 08 020102 0103 01";
  const std::string job = "01 03 03 05 0173 05 06 016b 01 04 07 0172 01ff 0a 0b";
  const std::string policy = "02 ac02 06 07 01";
  const std::string default_policy = "01 8094ebdc03 80808020 00 00";
  return {
      {FullKeyspace(), keyspace + policy + "04"},
      {ChangedRow(FullKeyspace(), [](auto& row) { row.replication = {}; }),
       keyspace + default_policy + "04"},
      {ChangedRow(FullKeyspace(), [](auto& row) { row.learners = 0; }), keyspace + policy + "00"},
      {ChangedRow(FullKeyspace(),
                  [](auto& row) {
                    row.replication = {};
                    row.learners = 0;
                  }),
       keyspace},
      {FullShard(), shard + "0104" + policy},
      {ChangedRow(FullShard(), [](auto& row) { row.replication.reset(); }), shard + "0104"},
      {ChangedRow(FullShard(),
                  [](auto& row) {
                    row.placed_learners.clear();
                    row.replication = ReplicationPolicy();
                  }),
       shard + "00" + default_policy},
      {ChangedRow(FullShard(),
                  [](auto& row) {
                    row.placed_learners.clear();
                    row.replication.reset();
                  }),
       shard},
      {FullNode(), "01 09 4d 036e3a31 01017a01ff c801 808080808020 03"},
      {FullJob(), job + "01 01"},
      {ChangedRow(FullJob(), [](auto& row) { row.learner = false; }), job + "00 01"},
      {ChangedRow(FullJob(), [](auto& row) { row.promotes = false; }), job + "01"},
      {ChangedRow(FullJob(), [](auto& row) { row.learner = row.promotes = false; }), job},
      {FullCounters(), "01 08 64 04 0a ac02"},
      {TimestampWindow{Timestamp(300)}, "01 ac02"},
      {ActiveVersion{ClusterVersion(3)}, "01 03"},
  };
}

// Founders with different builds must agree on these bytes, so they never change either.
std::vector<GoldenRow> ProtoGoldenRows() {
  const std::string policy = "0b 0802 10ac02 1806 2007 2801";
  return {
      {FullKeyspace(),
       "02 0a35 0807 12026b73 1802 2005 2a017a 2a0172 32060a0161120162 32060a0163120164 3803 4009 "
       "4801 52" +
           policy + "5804"},
      {FullShard(),
       "02 1225 0805 1007 1a0161 2201ff 2808 32020102 3a0103 4001 4a" + policy + "520104"},
      {FullNode(),
       "02 1a24 0809 114d00000000000000 1a036e3a31 22060a017a1201ff 28c801 30808080808020 3803"},
      {FullJob(),
       "02 2225 0803 1003 1805 220173 2805 3006 3a016b 4001 4804 5007 5a0172 6201ff 680a 700b 7801 "
       "800101"},
      {FullCounters(), "02 2a0b 0808 1064 1804 200a 28ac02"},
      {TimestampWindow{Timestamp(300)}, "01 ac02"},
      {ActiveVersion{ClusterVersion(3)}, "01 03"},
  };
}

bool DecodesTo(const std::string& value, const DirectoryRow& row) {
  const StatusOr<DirectoryRow> decoded = DecodeRow(RowKey(row), value);
  return decoded.ok() && *decoded == row;
}

bool IsRefusedAs(const std::string& value, const DirectoryRow& row) {
  return ReasonOf(DecodeRow(RowKey(row), value).status()) == Reason::kDataDamaged;
}

TEST(RowFormats, VersionsOneAndTwoKeepTheirBytes) {
  for (const auto& [row, hex] : LegacyGoldenRows()) {
    EXPECT_EQ(EncodeRow(row, kFirstClusterVersion), RowBytes(hex)) << hex;
    EXPECT_EQ(EncodeRow(row, kVerifiedPeersVersion), RowBytes(hex)) << hex;
    EXPECT_TRUE(DecodesTo(RowBytes(hex), row)) << hex;
  }
}

TEST(RowFormats, VersionThreeKeepsItsBytes) {
  for (const auto& [row, hex] : ProtoGoldenRows()) {
    EXPECT_EQ(EncodeRow(row, kProtobufVersion), RowBytes(hex)) << hex;
    EXPECT_TRUE(DecodesTo(RowBytes(hex), row)) << hex;
  }
}

TEST(RowFormats, DefaultsZerosAndExtremesSurviveBothFormats) {
  std::vector<DirectoryRow> rows = {KeyspaceDescriptor(), ShardDescriptor(), NodeRecord(),
                                    JobRecord(), Counters()};
  for (const GoldenRow& golden : LegacyGoldenRows()) rows.push_back(golden.row);
  // A zero is absent from a message, and must not come back as the struct's default.
  rows.emplace_back(ChangedRow(FullKeyspace(), [](auto& row) {
    row.replicas = row.shards_min = 0;
    row.replication.lag_max = {.time = {}, .bytes = 0};
    row.retention = Duration::max();
  }));
  rows.emplace_back(ChangedRow(FullNode(), [](auto& row) {
    row.weight = 0;
    row.uuid = NodeUuid(UINT64_MAX);
    row.labels = {{"", ""}};
  }));
  rows.emplace_back(Counters{kv::KeyspaceId(0), GroupId(0), JobId(0), NodeId(0), 0});
  for (std::size_t i = 0; i < rows.size(); ++i) {
    EXPECT_TRUE(DecodesTo(EncodeRow(rows[i], kFirstClusterVersion), rows[i])) << i;
    EXPECT_TRUE(DecodesTo(EncodeRow(rows[i], kProtobufVersion), rows[i])) << i;
  }
}

TEST(RowFormats, EnumsHaveTheNumbersOfTheMessages) {
  const auto same = [](auto ours, int stored) { return static_cast<int>(ours) == stored; };
  using internal::JobRow;
  EXPECT_TRUE(same(ReplicationMode::kSync, internal::RowReplication::MODE_SYNC));
  EXPECT_TRUE(same(ReplicationMode::kAsync, internal::RowReplication::MODE_ASYNC));
  EXPECT_TRUE(same(Partitioning::kRange, internal::KeyspaceRow::PARTITIONING_RANGE));
  EXPECT_TRUE(same(Partitioning::kHash, internal::KeyspaceRow::PARTITIONING_HASH));
  EXPECT_TRUE(same(NodeRole::kActive, internal::NodeRow::ROLE_ACTIVE));
  EXPECT_TRUE(same(NodeRole::kDraining, internal::NodeRow::ROLE_DRAINING));
  EXPECT_TRUE(same(NodeRole::kDecommissioned, internal::NodeRow::ROLE_DECOMMISSIONED));
  EXPECT_TRUE(same(JobKind::kSplit, JobRow::KIND_SPLIT));
  EXPECT_TRUE(same(JobKind::kMerge, JobRow::KIND_MERGE));
  EXPECT_TRUE(same(JobKind::kMove, JobRow::KIND_MOVE));
  EXPECT_TRUE(same(JobKind::kDrain, JobRow::KIND_DRAIN));
  EXPECT_TRUE(same(JobKind::kDropKeyspace, JobRow::KIND_DROP_KEYSPACE));
  EXPECT_TRUE(same(JobState::kRunning, JobRow::STATE_RUNNING));
  EXPECT_TRUE(same(JobState::kCancelling, JobRow::STATE_CANCELLING));
  EXPECT_TRUE(same(JobState::kDone, JobRow::STATE_DONE));
  EXPECT_TRUE(same(JobState::kCancelled, JobRow::STATE_CANCELLED));
  EXPECT_TRUE(same(JobState::kFailed, JobRow::STATE_FAILED));
}

TEST(RowFormats, ExactlyTheKnownEnumValuesAreAccepted) {
  const auto check = [](auto row, auto set, int last) {
    for (int number = 0; number <= last + 1; ++number) {
      set(row, number);
      for (const ClusterVersion version : {kFirstClusterVersion, kProtobufVersion}) {
        const std::string value = EncodeRow(row, version);
        EXPECT_TRUE(number >= 1 && number <= last ? DecodesTo(value, row) : IsRefusedAs(value, row))
            << RowKey(row) << ": " << number << " at version " << version.value();
      }
    }
  };
  check(
      FullKeyspace(), [](auto& row, int n) { row.partitioning = static_cast<Partitioning>(n); },
      internal::KeyspaceRow::Partitioning_MAX);
  check(
      FullShard(),
      [](auto& row, int n) { row.replication->mode = static_cast<ReplicationMode>(n); },
      internal::RowReplication::Mode_MAX);
  check(
      FullNode(), [](auto& row, int n) { row.role = static_cast<NodeRole>(n); },
      internal::NodeRow::Role_MAX);
  check(
      FullJob(), [](auto& row, int n) { row.kind = static_cast<JobKind>(n); },
      internal::JobRow::KIND_DROP_KEYSPACE);
  check(
      FullJob(), [](auto& row, int n) { row.state = static_cast<JobState>(n); },
      internal::JobRow::State_MAX);
}

TEST(RowFormats, BackupsAndRestoresAreExactlyTheJobsWithAnArchive) {
  JobRecord job = FullJob();
  job.archive = {1, "s3://b", {"a", "b"}, Timestamp(2), 3, Timestamp(4), Timestamp(5), Duration(6),
                 7, 8,        9,          "k"};
  for (int kind = 1; kind <= internal::JobRow::Kind_MAX + 1; ++kind) {
    job.kind = static_cast<JobKind>(kind);
    const std::string value = EncodeRow(job, kBackupVersion);
    const bool valid = job.kind == JobKind::kBackup || job.kind == JobKind::kRestore;
    EXPECT_TRUE(valid ? DecodesTo(value, job) : IsRefusedAs(value, job)) << kind;
  }
}

TEST(RowFormats, ATruncatedOrMisplacedRowIsRefused) {
  for (const auto& [row, hex] : ProtoGoldenRows()) {
    const std::string value = RowBytes(hex);
    for (std::size_t size = 0; size < value.size(); ++size) {
      EXPECT_TRUE(IsRefusedAs(value.substr(0, size), row)) << hex << " cut to " << size;
    }
    EXPECT_TRUE(IsRefusedAs(value + "x", row)) << hex;
    EXPECT_TRUE(IsRefusedAs("\x03" + value.substr(1), row)) << hex;
  }
  const std::string node = EncodeProtoRow(FullNode());
  EXPECT_TRUE(IsRefusedAs(node, NodeRecord())) << "the key of another node";
  EXPECT_TRUE(IsRefusedAs(node, FullJob()));
  EXPECT_TRUE(IsRefusedAs(node, ActiveVersion()));
}

TEST(RowFormats, AMessageWithAnUnknownOrInvalidFieldIsRefused) {
  using internal::KeyspaceRow;
  const auto refused = [](const std::function<void(KeyspaceRow&)>& change) {
    internal::StoredRow row;
    EXPECT_TRUE(row.ParseFromString(EncodeProtoRow(FullKeyspace()).substr(1)));
    change(*row.mutable_keyspace());
    return IsRefusedAs("\x02" + row.SerializeAsString(), FullKeyspace());
  };
  const std::string field_99 = RowBytes("9806 01");
  EXPECT_FALSE(refused([](KeyspaceRow&) {}));
  EXPECT_TRUE(refused([&](KeyspaceRow& row) { row.MergeFromString(field_99); }));
  EXPECT_TRUE(refused(
      [&](KeyspaceRow& row) { row.mutable_required_labels(1)->MergeFromString(field_99); }));
  EXPECT_TRUE(refused([](KeyspaceRow& row) { row.clear_replication(); }));
  EXPECT_TRUE(refused([](KeyspaceRow& row) { row.set_retention_ns(1ULL << 63); }));
  EXPECT_TRUE(refused([](KeyspaceRow& row) { row.add_required_labels()->set_name("a"); }));
  // This is a known value once it is narrowed to a byte.
  EXPECT_TRUE(refused(
      [](KeyspaceRow& row) { row.set_partitioning(static_cast<KeyspaceRow::Partitioning>(257)); }));
  EXPECT_TRUE(IsRefusedAs(RowBytes("02 9a06 00"), FullKeyspace())) << "an unknown kind of row";
}

TEST(RowFormats, RowsOfANewerClusterVersionAreNotCalledCorrupt) {
  const auto apply = [](ClusterVersion version) {
    const DirectoryRow active = ActiveVersion{version};
    return DirectoryImage().Apply({{"lease/1", "\x02"}, {RowKey(active), EncodeRow(active)}},
                                  Timestamp(1));
  };
  EXPECT_EQ(ReasonOf(apply(kNewestClusterVersion)), Reason::kDataDamaged);
  const Status newer = apply(kNewestClusterVersion.Next());
  EXPECT_EQ(ReasonOf(newer), Reason::kVersionMismatch);
  EXPECT_THAT(std::string(MessageOf(newer)), ::testing::HasSubstr("install the release"));
}

// The state of group 1: applies commands as the store does, and feeds an image.
class RowFormatsOfEdits : public ::testing::Test {
 protected:
  void Found(ClusterVersion version) {
    DirectoryEdit edit = FoundDirectory({FullNode()}, NodeId(10), Duration(9));
    if (version > kFirstClusterVersion) edit.put.emplace_back(ActiveVersion{version});
    ASSERT_TRUE(Commit(EncodeFirstEdit(edit)));
  }

  std::string Plan(DirectoryRow row) const {
    return EncodeEdit({.put = {std::move(row)}, .erase = {}}, image_, {});
  }

  // Returns false if a condition fails.
  bool Commit(const std::string& encoded) {
    kv::CommandView command;
    EXPECT_TRUE(kv::DecodeCommand(encoded, command).ok());
    std::vector<kv::RowChange> changes;
    for (const kv::WriteOp& op : command.ops) {
      const std::string key(op.key);
      if (op.condition == kv::ConditionKind::kValueIs && stored_.at(key) != op.condition_value) {
        return false;
      }
      changes.push_back({key, std::string(op.value)});
    }
    for (const kv::RowChange& change : changes) stored_[change.key] = *change.value;
    EXPECT_TRUE(image_.Apply(changes, Timestamp(1)).ok());
    return true;
  }

  int FormatOf(const DirectoryRow& row) const { return stored_.at(RowKey(row)).front(); }

  std::map<std::string, std::string> stored_;
  DirectoryImage image_;
};

TEST_F(RowFormatsOfEdits, TheFirstRowsHaveTheFormatOfTheFoundingVersion) {
  for (const ClusterVersion version :
       {kFirstClusterVersion, kVerifiedPeersVersion, kProtobufVersion}) {
    Found(version);
    const int format = version >= kProtobufVersion ? kProtoRowFormat : kLegacyRowFormat;
    for (const auto& [key, value] : stored_) {
      EXPECT_EQ(value.front(), key == "version" ? kLegacyRowFormat : format) << key;
    }
  }
}

TEST_F(RowFormatsOfEdits, AnEditTakesEffectOnlyAtTheVersionThatItWasEncodedFor) {
  Found(kVerifiedPeersVersion);
  const std::string planned_before = Plan(FullJob());
  ASSERT_TRUE(Commit(Plan(ActiveVersion{kProtobufVersion})));
  for (const auto& [key, value] : stored_) EXPECT_EQ(value.front(), kLegacyRowFormat) << key;
  EXPECT_FALSE(Commit(planned_before));

  // The first condition is on counters in the old format, and the second on protobuf.
  ASSERT_TRUE(Commit(Plan(FullJob())));
  ASSERT_TRUE(Commit(Plan(FullKeyspace())));
  EXPECT_EQ(FormatOf(FullJob()), kProtoRowFormat);
  EXPECT_EQ(FormatOf(Counters()), kProtoRowFormat);
  EXPECT_EQ(FormatOf(FullNode()), kLegacyRowFormat);
}

TEST_F(RowFormatsOfEdits, TheConditionUsesTheStoredBytesOfTheCounters) {
  Found(kProtobufVersion);
  // A valid encoding that this binary would not produce: the fields are in reverse order.
  const std::string key = RowKey(Counters());
  stored_[key] = RowBytes("02 2a0b 28ac02 200a 1804 1064 0808");
  ASSERT_TRUE(image_.Apply({{key, stored_[key]}}, Timestamp(1)).ok());
  ASSERT_TRUE(image_.counters() == FullCounters());
  EXPECT_TRUE(Commit(Plan(FullJob())));
}

TEST_F(RowFormatsOfEdits, TheTimestampWindowMovesAcrossAnUpgrade) {
  Found(kFirstClusterVersion);
  ASSERT_TRUE(Commit(EncodeWindowMove({}, {Timestamp(5)})));
  ASSERT_TRUE(Commit(Plan(ActiveVersion{kProtobufVersion})));
  EXPECT_TRUE(Commit(EncodeWindowMove({Timestamp(5)}, {Timestamp(6)})));
  EXPECT_FALSE(Commit(EncodeWindowMove({Timestamp(5)}, {Timestamp(7)})));
}

}  // namespace
}  // namespace flotilla
