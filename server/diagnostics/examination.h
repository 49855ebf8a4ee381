// Examination: what the doctor's rules share. A rule reads the snapshot and reports findings.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "flotilla/v1/diagnostics.pb.h"
#include "server/health/shortages.h"

namespace flotilla::diagnostics {

inline constexpr auto kCritical = v1::Finding::SEVERITY_CRITICAL;
inline constexpr auto kWarning = v1::Finding::SEVERITY_WARNING;
inline constexpr auto kNotice = v1::Finding::SEVERITY_NOTICE;

class Examination {
 public:
  using Voters = google::protobuf::RepeatedField<std::uint64_t>;

  // `snapshot` outlives this object.
  explicit Examination(const v1::ClusterSnapshot& snapshot);

  const v1::ClusterSnapshot& snapshot() const { return snapshot_; }
  bool IsUp(std::uint64_t node) const;
  // How many more of the voters may fail; negative if they have no quorum.
  int SpareVoters(const Voters& voters) const;
  std::vector<health::KeyspaceShortage> Shortages() const;
  // "n2 (host:7101)".
  std::string NameOf(std::uint64_t node) const;
  // Returns the cluster time that has passed since a cluster timestamp.
  double AgeSeconds(std::uint64_t timestamp) const;

  // The fields of v1::Finding.
  struct Draft {
    const char* rule = "";
    v1::Finding::Severity severity = kWarning;
    std::string summary;
    std::vector<std::string> evidence;
    std::string advice;
    std::string command;
  };
  // Does nothing without evidence, and shortens long evidence.
  void Report(Draft draft);
  // By severity, and then in the order of their reports.
  std::vector<v1::Finding> TakeFindings();

 private:
  const v1::ClusterSnapshot& snapshot_;
  std::map<std::uint64_t, const v1::MemberSnapshot*> members_;
  std::multimap<v1::Finding::Severity, v1::Finding, std::greater<>> findings_;
};

// "1.5 GiB".
std::string BytesText(std::uint64_t bytes);
// "250 ms", "42 s", "3 days".
std::string SecondsText(double seconds);
// "1 shard", "2 shards".
std::string Counted(std::int64_t count, std::string_view noun);
// `key "k" in keyspace s`, in ASCII.
std::string KeyText(std::string_view keyspace, const std::string& key);

// The rules, in files of these names.
void CheckAvailability(Examination& exam);
void CheckHosts(Examination& exam);
void CheckWorkload(Examination& exam);
void CheckQuotas(Examination& exam);
void CheckMaintenance(Examination& exam, std::uint64_t backup_age_max_seconds);

}  // namespace flotilla::diagnostics
