#include "shard/directory/legacy_row_reader.h"

#include <limits>
#include <utility>

#include "base/coding.h"

namespace flotilla {
namespace {

// A longer list is taken for corruption.
constexpr std::uint64_t kLegacyListMax = 10'000;

// After one Get() has failed, all later ones fail too.
class LegacyRowReader {
 public:
  explicit LegacyRowReader(std::string_view bytes) : reader_(bytes) {
    std::uint8_t format = 0;
    good_ = reader_.Byte(format) && format == kLegacyRowFormat;
  }

  bool complete() const { return good_ && reader_.empty(); }
  // Whether optional trailing fields follow.
  bool more() const { return good_ && !reader_.empty(); }

  template <class Id>
  LegacyRowReader& Get(Id& id)
    requires requires { id.value(); }
  {
    std::uint64_t number = 0;
    Get(number);
    using Value = decltype(id.value());
    good_ = good_ && number <= std::numeric_limits<Value>::max();
    id = Id(static_cast<Value>(number));
    return *this;
  }
  LegacyRowReader& Get(std::uint64_t& number) {
    good_ = good_ && reader_.Varint(number);
    return *this;
  }
  LegacyRowReader& Get(std::uint32_t& number) {
    std::uint64_t wide = 0;
    Get(wide);
    good_ = good_ && wide <= UINT32_MAX;
    number = static_cast<std::uint32_t>(wide);
    return *this;
  }
  LegacyRowReader& Get(bool& flag) {
    std::uint64_t number = 0;
    Get(number);
    good_ = good_ && number <= 1;
    flag = number == 1;
    return *this;
  }
  LegacyRowReader& Get(Duration& span) {
    std::uint64_t number = 0;
    Get(number);
    good_ = good_ && number <= static_cast<std::uint64_t>(Duration::max().count());
    span = Duration(static_cast<Duration::rep>(number));
    return *this;
  }
  // An enum whose values run from 1 to `last`.
  template <class Enum>
  LegacyRowReader& Get(Enum& value, Enum last) {
    std::uint64_t number = 0;
    Get(number);
    good_ = good_ && number >= 1 && number <= static_cast<std::uint64_t>(last);
    value = static_cast<Enum>(number);
    return *this;
  }
  LegacyRowReader& Get(std::string& text) {
    std::string_view view;
    good_ = good_ && reader_.Prefixed(view);
    text = view;
    return *this;
  }
  LegacyRowReader& Get(Labels& labels) {
    return List([&] {
      std::string name;
      Get(name).Get(labels[name]);
    });
  }
  LegacyRowReader& Get(std::set<NodeId>& nodes) {
    return List([&] {
      NodeId node;
      Get(node);
      nodes.insert(node);
    });
  }
  LegacyRowReader& Get(std::vector<std::string>& texts) {
    return List([&] { Get(texts.emplace_back()); });
  }
  LegacyRowReader& Get(ReplicationPolicy& policy) {
    return Get(policy.mode, ReplicationMode::kAsync)
        .Get(policy.lag_max.time)
        .Get(policy.lag_max.bytes)
        .Get(policy.lag_max.entries)
        .Get(policy.lag_max.refuse);
  }

 private:
  template <class One>
  LegacyRowReader& List(One one) {
    std::uint64_t count = 0;
    Get(count);
    good_ = good_ && count <= kLegacyListMax;
    for (std::uint64_t i = 0; i < count && good_; ++i) one();
    return *this;
  }

  Reader reader_;
  bool good_ = false;
};

void ReadLegacyFields(LegacyRowReader& in, KeyspaceDescriptor& one) {
  in.Get(one.id)
      .Get(one.name)
      .Get(one.partitioning, Partitioning::kHash)
      .Get(one.replicas)
      .Get(one.apart)
      .Get(one.require)
      .Get(one.shards_min)
      .Get(one.retention)
      .Get(one.dropping);
  if (in.more()) in.Get(one.replication).Get(one.learners);
}

void ReadLegacyFields(LegacyRowReader& in, ShardDescriptor& one) {
  in.Get(one.group)
      .Get(one.keyspace)
      .Get(one.start)
      .Get(one.end)
      .Get(one.epoch)
      .Get(one.voters)
      .Get(one.learners)
      .Get(one.pinned);
  if (in.more()) in.Get(one.placed_learners);
  if (in.more()) in.Get(one.replication.emplace());
}

void ReadLegacyFields(LegacyRowReader& in, NodeRecord& one) {
  in.Get(one.node)
      .Get(one.uuid)
      .Get(one.address)
      .Get(one.labels)
      .Get(one.weight)
      .Get(one.disk_bytes)
      .Get(one.role, NodeRole::kDecommissioned);
}

void ReadLegacyFields(LegacyRowReader& in, JobRecord& one) {
  in.Get(one.id)
      .Get(one.kind, JobKind::kDropKeyspace)
      .Get(one.state, JobState::kFailed)
      .Get(one.step)
      .Get(one.group)
      .Get(one.other)
      .Get(one.key)
      .Get(one.from)
      .Get(one.to)
      .Get(one.keyspace)
      .Get(one.reason)
      .Get(one.error)
      .Get(one.created)
      .Get(one.updated);
  if (in.more()) in.Get(one.learner);
  if (in.more()) in.Get(one.promotes);
}

void ReadLegacyFields(LegacyRowReader& in, Counters& one) {
  in.Get(one.next_keyspace)
      .Get(one.next_group)
      .Get(one.next_job)
      .Get(one.next_node)
      .Get(one.edition);
}

void ReadLegacyFields(LegacyRowReader& in, TimestampWindow& one) { in.Get(one.end); }

void ReadLegacyFields(LegacyRowReader& in, ActiveVersion& one) { in.Get(one.version); }

template <class Row>
std::optional<DirectoryRow> ReadLegacyRow(std::string_view value) {
  Row row;
  LegacyRowReader in(value);
  ReadLegacyFields(in, row);
  if (!in.complete()) return std::nullopt;
  return DirectoryRow(std::move(row));
}

}  // namespace

std::optional<DirectoryRow> DecodeLegacyRow(RowKind kind, std::string_view value) {
  switch (kind) {
    case RowKind::kKeyspace:
      return ReadLegacyRow<KeyspaceDescriptor>(value);
    case RowKind::kShard:
      return ReadLegacyRow<ShardDescriptor>(value);
    case RowKind::kNode:
      return ReadLegacyRow<NodeRecord>(value);
    case RowKind::kJob:
      return ReadLegacyRow<JobRecord>(value);
    case RowKind::kCounters:
      return ReadLegacyRow<Counters>(value);
    case RowKind::kWindow:
      return ReadLegacyRow<TimestampWindow>(value);
    case RowKind::kVersion:
      return ReadLegacyRow<ActiveVersion>(value);
    case RowKind::kRecovery:
    case RowKind::kAccess:
    case RowKind::kRoster:
      break;
  }
  return std::nullopt;
}

}  // namespace flotilla
