#include "server/metrics/keyspace_metrics.h"

#include <algorithm>
#include <array>
#include <map>
#include <string_view>
#include <utility>
#include <vector>

namespace flotilla {
namespace {

// For each measure. docs/monitoring.md states it.
constexpr std::size_t kKeyspacesShown = 20;

struct KeyspaceMeasure {
  const char* name;
  const char* help;
  double (*of)(const MeteredKeyspace&);
  // The keyspaces with the highest values are shown.
  bool ranks = true;
};

template <std::uint64_t KeyspaceUse::* kCount>
double UseOf(const MeteredKeyspace& one) {
  return static_cast<double>(one.use.*kCount);
}

constexpr std::array<KeyspaceMeasure, 6> kKeyspaceMeasures{{
    {"flotilla_keyspace_used_bytes", "What counts against the keyspace's quota of bytes",
     [](const MeteredKeyspace& one) { return static_cast<double>(one.used_bytes); }},
    {"flotilla_keyspace_quota_bytes", "The keyspace's quota of bytes; 0 without one",
     [](const MeteredKeyspace& one) { return static_cast<double>(one.quota.bytes); }, false},
    {"flotilla_keyspace_quota_used_ratio", "The part of that quota that is used",
     [](const MeteredKeyspace& one) {
       return one.quota.bytes == 0
                  ? 0
                  : static_cast<double>(one.used_bytes) / static_cast<double>(one.quota.bytes);
     }},
    {"flotilla_keyspace_watches", "Watches of the keyspace that this node serves",
     UseOf<&KeyspaceUse::watches>},
    {"flotilla_keyspace_requests_total", "Requests for the keyspace that this node has admitted",
     UseOf<&KeyspaceUse::requests>},
    {"flotilla_keyspace_refused_total", "Requests that a quota or a tenant's share has refused",
     UseOf<&KeyspaceUse::refused>},
}};

// Keeps those with the highest `value`. Ties go to the older keyspace.
template <class T, class Value>
void KeepHighest(std::vector<const T*>& all, Value value) {
  std::ranges::sort(all, {}, [&](const T* one) { return std::pair(-value(*one), one); });
  all.resize(std::min(all.size(), kKeyspacesShown));
}

void AddBackupAges(Families& out, const NodeInfo& node) {
  std::vector<const KeyspaceProtection*> shown;
  for (const KeyspaceProtection& one : node.keyspaces) {
    if (one.tenant) shown.push_back(&one);
  }
  out.Gauge("flotilla_tenants", "Keyspaces of tenants", static_cast<double>(shown.size()));
  KeepHighest(shown, [](const auto& one) { return one.backup_age.value_or(Duration::max()); });
  for (const KeyspaceProtection& one : node.keyspaces) {
    if (!one.tenant) shown.push_back(&one);
  }
  for (const KeyspaceProtection* const one : shown) {
    out.Gauge("flotilla_keyspace_backup_age_seconds",
              "Age of the keyspace's newest complete backup; -1 without one",
              one->backup_age ? InSeconds(*one->backup_age) : -1, {{"keyspace", one->name}});
  }
}

}  // namespace

void AddKeyspaceMetrics(Families& out, const NodeInfo& node) {
  AddBackupAges(out, node);
  std::map<std::string_view, const MeteredKeyspace*> shown;
  for (const KeyspaceMeasure& measure : kKeyspaceMeasures) {
    if (!measure.ranks) continue;
    std::vector<const MeteredKeyspace*> highest;
    for (const MeteredKeyspace& one : node.metered) highest.push_back(&one);
    KeepHighest(highest, measure.of);
    for (const MeteredKeyspace* const one : highest) shown[one->name] = one;
  }
  for (const KeyspaceMeasure& measure : kKeyspaceMeasures) {
    for (const auto& [name, one] : shown) {
      const MetricLabels labels{{"keyspace", one->name}};
      if (std::string_view(measure.name).ends_with("_total")) {
        out.Counter(measure.name, measure.help, measure.of(*one), labels);
      } else {
        out.Gauge(measure.name, measure.help, measure.of(*one), labels);
      }
    }
  }
}

}  // namespace flotilla
