#include "kv/engine/vacuum_plan.h"

#include <algorithm>
#include <utility>

namespace flotilla::kv {
namespace {

// Tables and the keys that they span.
struct Cluster {
  std::vector<const VersionTable*> tables;
  std::string first;
  std::string last;

  bool Overlaps(const VersionTable& table) const {
    return table.first <= last && table.last >= first;
  }
  void Add(const VersionTable& table) {
    first = tables.empty() ? table.first : std::min(first, table.first);
    last = tables.empty() ? table.last : std::max(last, table.last);
    tables.push_back(&table);
  }
  bool busy() const {
    return std::ranges::any_of(tables, [](const VersionTable* table) { return table->busy; });
  }
};

// Something of level 0 may be older than a deletion of the same key that lies in the cluster: to
// RocksDB these are two keys, and it may have compacted the deletion alone.
bool UnderLevel0(const std::vector<VersionTable>& tables, const Cluster& cluster) {
  return std::ranges::any_of(tables, [&](const VersionTable& table) {
    return table.level == 0 && cluster.Overlaps(table);
  });
}

// Counts of versions miss a few large values, and what one table supersedes in another.
bool FreesSpace(const Cluster& cluster, const VacuumRules& rules) {
  std::uint64_t due = 0;
  std::uint64_t stored = 0;
  for (const VersionTable* table : cluster.tables) {
    if (table->blobs_unknown || (table->range_deletions && rules.range_deletions)) return true;
    due += table->counts.dead.Part(rules.safe_point, table->counts.dead_bytes);
    due += table->hidden.Until(rules.safe_point);
    stored += table->stored_bytes();
  }
  return due > 0 && static_cast<double>(due) >= rules.fraction_min * static_cast<double>(stored);
}

// `complete`: deletions may go as well.
bool Worthwhile(const Cluster& cluster, const VacuumRules& rules, bool complete = true) {
  if (FreesSpace(cluster, rules)) return true;
  const Timestamp tombstone_point = complete ? rules.tombstone_point : Timestamp();
  std::uint64_t due = 0;
  std::uint64_t versions = 0;
  bool levels = false;
  for (const VersionTable* table : cluster.tables) {
    due += DueVersions(table->counts, rules.safe_point, tombstone_point);
    versions += table->counts.versions;
    levels |= table->level != cluster.tables.front()->level || table->level == 0;
  }
  if (rules.thorough) return due > 0 || (levels && cluster.tables.size() > 1);
  return due > 0 && static_cast<double>(due) >= rules.fraction_min * static_cast<double>(versions);
}

VacuumSlice SliceOf(const Cluster& cluster, Timestamp safe_point, int output_level, bool complete) {
  VacuumSlice slice;
  std::uint64_t puts = 0;
  std::uint64_t deletions = 0;
  for (const VersionTable* table : cluster.tables) {
    slice.tables.push_back(table->number);
    slice.bytes += table->bytes;
    puts +=
        table->counts.versions - std::min(table->counts.versions, table->counts.tombstones.count);
    deletions += table->counts.tombstones.Until(safe_point);
  }
  // Otherwise the deleted keys may lie beneath the slice.
  if (complete && puts > 0) slice.deleted_bytes = slice.bytes / puts * std::min(deletions, puts);
  slice.output_level = output_level;
  slice.complete = complete;
  slice.after = {.level0_done = true, .from = cluster.last + '\0'};
  return slice;
}

// Those of the levels from 1 to `level_max` that overlap the cluster, and what overlaps them.
void AddOverlapping(const std::vector<VersionTable>& tables, int level_max, Cluster& cluster) {
  for (bool grown = true; grown;) {
    grown = false;
    for (const VersionTable& table : tables) {
      if (table.level == 0 || table.level > level_max || !cluster.Overlaps(table)) continue;
      if (std::ranges::find(cluster.tables, &table) != cluster.tables.end()) continue;
      cluster.Add(table);
      grown = true;
    }
  }
}

// Deletions are worth a slice, and stay until level 0 was compacted.
bool HoldsUpDeletions(const std::vector<VersionTable>& tables, const VacuumRules& rules) {
  return std::ranges::any_of(tables, [&](const VersionTable& table) {
    if (table.level == 0 || table.counts.tombstones.Until(rules.tombstone_point) == 0) return false;
    Cluster alone;
    alone.Add(table);
    return Worthwhile(alone, rules) && UnderLevel0(tables, alone);
  });
}

std::optional<VacuumSlice> Level0(const std::vector<VersionTable>& tables,
                                  const VacuumRules& rules) {
  Cluster cluster;
  for (const VersionTable& table : tables) {
    if (table.level == 0) cluster.Add(table);
  }
  if (cluster.tables.empty()) return std::nullopt;
  const bool worthwhile = Worthwhile(cluster, rules) || HoldsUpDeletions(tables, rules);
  AddOverlapping(tables, rules.base_level, cluster);
  if ((!worthwhile && !Worthwhile(cluster, rules)) || cluster.busy()) return std::nullopt;
  VacuumSlice slice =
      SliceOf(cluster, rules.safe_point, rules.base_level, rules.base_level == rules.last_level);
  slice.after.from.clear();
  return slice;
}

}  // namespace

std::uint64_t DueVersions(const VersionCounts& counts, Timestamp safe_point,
                          Timestamp tombstone_point) {
  return counts.dead.Until(safe_point) + counts.tombstones.Until(tombstone_point);
}

std::optional<VacuumSlice> PlanSlice(const std::vector<VersionTable>& tables,
                                     const VacuumCursor& cursor, const VacuumRules& rules) {
  if (!cursor.level0_done) {
    if (std::optional<VacuumSlice> slice = Level0(tables, rules)) return slice;
  }
  std::vector<const VersionTable*> in_order;
  for (const VersionTable& table : tables) {
    if (table.level > 0 && table.first >= cursor.from) in_order.push_back(&table);
  }
  std::ranges::sort(in_order, {}, [](const VersionTable* table) {
    return std::pair(std::string_view(table->first), table->number);
  });
  std::string past;
  for (const VersionTable* table : in_order) {
    if (!past.empty() && table->first <= past) continue;  // of the cluster before
    Cluster cluster;
    cluster.Add(*table);
    AddOverlapping(tables, rules.last_level, cluster);
    past = cluster.last;
    const bool complete = !UnderLevel0(tables, cluster);
    if (!cluster.busy() && Worthwhile(cluster, rules, complete)) {
      return SliceOf(cluster, rules.safe_point, rules.last_level, complete);
    }
  }
  return std::nullopt;
}

}  // namespace flotilla::kv
