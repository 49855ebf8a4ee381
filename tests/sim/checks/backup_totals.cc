#include "tests/sim/checks/backup_totals.h"

#include <fmt/format.h>

#include <utility>
#include <vector>

#include "kv/format/key_codec.h"
#include "kv/format/row_block.h"
#include "tests/sim/checks/txn_history.h"
#include "tests/sim/loads/txn_load.h"

namespace flotilla::sim {

std::string BackupTotals::Check(const Objects& objects) {
  const auto marker_file = objects.find(archive::kMarkerName);
  if (marker_file == objects.end()) return "";
  const StatusOr<archive::Marker> marker = archive::DecodeMarker(marker_file->second);
  if (!marker.ok()) return marker.status().ToString();
  archive::Catalog catalog{.marker = *marker, .backups = {}};
  std::vector<Timestamp> unchecked;
  for (const auto& [name, bytes] : objects) {
    if (!name.starts_with(archive::kManifestFolder)) continue;
    StatusOr<archive::Manifest> manifest = archive::DecodeManifest(name, bytes, *marker);
    if (!manifest.ok()) return manifest.status().ToString();
    const Timestamp timestamp(manifest->timestamp());
    catalog.backups.emplace(timestamp, std::move(manifest));
    if (seen_manifests_.insert(bytes).second) unchecked.push_back(timestamp);
  }
  for (const Timestamp timestamp : unchecked) {
    const std::string violation = CheckBackup(objects, catalog, *catalog.backups.at(timestamp));
    if (!violation.empty()) return fmt::format("the backup at {} {}", timestamp.value(), violation);
  }
  return "";
}

std::string BackupTotals::CheckBackup(const Objects& objects, const archive::Catalog& catalog,
                                      const archive::Manifest& manifest) {
  std::int64_t accounts = 0;
  std::int64_t total = 0;
  for (const archive::ManifestKeyspace& entry : manifest.keyspaces()) {
    const StatusOr<std::vector<const archive::Run*>> runs = catalog.RunsOf(entry);
    if (!runs.ok()) return "cannot be read: " + runs.status().ToString();
    std::map<std::string, Version> newest;
    for (const archive::Run* run : *runs) {
      for (const archive::Chunk& chunk : run->chunks()) {
        const Versions* const versions = AccountsIn(objects, chunk, entry.keyspace().id());
        if (versions == nullptr) return "cannot be read without " + chunk.name();
        for (const auto& [account, version] : *versions) {
          if (version.timestamp.value() > manifest.timestamp()) continue;
          if (version.timestamp > newest[account].timestamp) newest[account] = version;
        }
      }
    }
    for (const auto& [account, version] : newest) {
      accounts += version.balance ? 1 : 0;
      total += version.balance.value_or(0);
    }
  }
  // A backup from before the bank opened has no accounts, and no later one may be like that.
  const Timestamp timestamp(manifest.timestamp());
  if (accounts == 0 && (!opened_by_ || timestamp < opened_by_)) return "";
  if (!opened_by_) opened_by_ = timestamp;
  ++checked_;
  const std::int64_t expected = std::ssize(TxnLoad::AccountNames()) *
                                (manifest.keyspaces_size() -
                                 std::ranges::count_if(manifest.keyspaces(), archive::HoldsLeases));
  if (accounts == expected && total == expected * TxnLoad::kMoney) return "";
  return fmt::format("has {} on {} accounts instead of {} on {}", total, accounts,
                     expected * TxnLoad::kMoney, expected);
}

const BackupTotals::Versions* BackupTotals::AccountsIn(const Objects& objects,
                                                       const archive::Chunk& chunk,
                                                       std::uint32_t keyspace) {
  const auto file = objects.find(chunk.name());
  if (file == objects.end()) return nullptr;
  if (const auto known = chunks_.find(chunk.name()); known != chunks_.end()) return &known->second;
  const StatusOr<std::string> block = archive::DecodeChunk(chunk, Bytes(std::string(file->second)));
  if (!block.ok()) return nullptr;
  std::map<std::string, std::string, std::less<>> accounts;  // By their key in a block.
  for (const std::string& name : TxnLoad::AccountNames()) {
    accounts[kv::EncodeKey(kv::KeyspaceId(keyspace), name).substr(kv::kKeyspaceBytes)] = name;
  }
  Versions& versions = chunks_[chunk.name()];
  kv::BlockRow row;
  for (Reader reader(*block); kv::ReadBlockRow(reader, row);) {
    const auto account = accounts.find(row.key);
    if (account == accounts.end()) continue;
    Version version{.timestamp = row.timestamp, .balance = {}};
    if (!row.deleted) version.balance = TxnHistory::BalanceOf(std::string(row.value));
    versions.emplace(account->second, version);
  }
  return &versions;
}

}  // namespace flotilla::sim
