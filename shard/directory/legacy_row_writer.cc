#include "shard/directory/legacy_row_writer.h"

#include <utility>

#include "base/coding.h"
#include "shard/directory/legacy_row_reader.h"

namespace flotilla {
namespace {

class LegacyRowWriter {
 public:
  LegacyRowWriter() { bytes_.push_back(static_cast<char>(kLegacyRowFormat)); }

  template <class Id>
  LegacyRowWriter& Put(Id id)
    requires requires { id.value(); }
  {
    AppendVarint(bytes_, id.value());
    return *this;
  }
  LegacyRowWriter& Put(std::uint64_t number) {
    AppendVarint(bytes_, number);
    return *this;
  }
  LegacyRowWriter& Put(std::string_view text) {
    AppendPrefixed(bytes_, text);
    return *this;
  }
  LegacyRowWriter& Put(const Labels& labels) {
    Put(labels.size());
    for (const auto& [name, value] : labels) Put(name).Put(value);
    return *this;
  }
  LegacyRowWriter& Put(const std::set<NodeId>& nodes) {
    Put(nodes.size());
    for (const NodeId node : nodes) Put(node);
    return *this;
  }
  LegacyRowWriter& Put(const std::vector<std::string>& texts) {
    Put(texts.size());
    for (const std::string& text : texts) Put(text);
    return *this;
  }
  LegacyRowWriter& Put(const ReplicationPolicy& policy) {
    return Put(static_cast<std::uint64_t>(policy.mode))
        .Put(static_cast<std::uint64_t>(policy.lag_max.time.count()))
        .Put(policy.lag_max.bytes)
        .Put(policy.lag_max.entries)
        .Put(policy.lag_max.refuse);
  }
  std::string Take() { return std::move(bytes_); }

 private:
  std::string bytes_;
};

}  // namespace

std::string EncodeLegacyRow(const KeyspaceDescriptor& one) {
  LegacyRowWriter row;
  row.Put(one.id)
      .Put(one.name)
      .Put(static_cast<std::uint64_t>(one.partitioning))
      .Put(one.replicas)
      .Put(one.apart)
      .Put(one.require)
      .Put(one.shards_min)
      .Put(static_cast<std::uint64_t>(one.retention.count()))
      .Put(one.dropping);
  if (one.replication != ReplicationPolicy() || one.learners != 0) {
    row.Put(one.replication).Put(one.learners);
  }
  return row.Take();
}

std::string EncodeLegacyRow(const ShardDescriptor& one) {
  LegacyRowWriter row;
  row.Put(one.group)
      .Put(one.keyspace)
      .Put(one.start)
      .Put(one.end)
      .Put(one.epoch)
      .Put(one.voters)
      .Put(one.learners)
      .Put(one.pinned);
  if (one.replication || !one.placed_learners.empty()) {
    row.Put(one.placed_learners);
    if (one.replication) row.Put(*one.replication);
  }
  return row.Take();
}

std::string EncodeLegacyRow(const NodeRecord& one) {
  return LegacyRowWriter()
      .Put(one.node)
      .Put(one.uuid)
      .Put(one.address)
      .Put(one.labels)
      .Put(one.weight)
      .Put(one.disk_bytes)
      .Put(static_cast<std::uint64_t>(one.role))
      .Take();
}

std::string EncodeLegacyRow(const JobRecord& one) {
  LegacyRowWriter row;
  row.Put(one.id)
      .Put(static_cast<std::uint64_t>(one.kind))
      .Put(static_cast<std::uint64_t>(one.state))
      .Put(one.step)
      .Put(one.group)
      .Put(one.other)
      .Put(one.key)
      .Put(one.from)
      .Put(one.to)
      .Put(one.keyspace)
      .Put(one.reason)
      .Put(one.error)
      .Put(one.created)
      .Put(one.updated);
  if (one.learner || one.promotes) row.Put(one.learner);
  if (one.promotes) row.Put(one.promotes);
  return row.Take();
}

std::string EncodeLegacyRow(const Counters& one) {
  return LegacyRowWriter()
      .Put(one.next_keyspace)
      .Put(one.next_group)
      .Put(one.next_job)
      .Put(one.next_node)
      .Put(one.edition)
      .Take();
}

}  // namespace flotilla
