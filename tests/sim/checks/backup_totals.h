// BackupTotals: checks that the bank of TxnLoad has its constant total in every complete backup.
//
// It reads the files of the bucket directly, without a restore and in no virtual time. It therefore
// also sees a backup whose driver died before it could report success, and one that a prune
// rewrote.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "archive/catalog.h"

namespace flotilla::sim {

class BackupTotals {
 public:
  // The contents of a location's files, by name.
  using Objects = std::map<std::string, std::string>;

  // Checks the manifests that are new or have changed. Returns the violation, or an empty string.
  std::string Check(const Objects& objects);
  // The number of checked backups that had the accounts.
  std::uint64_t checked() const { return checked_; }

 private:
  struct Version {
    Timestamp timestamp;
    std::optional<std::int64_t> balance;  // Unset for a deletion.
  };
  // By account name.
  using Versions = std::multimap<std::string, Version>;

  std::string CheckBackup(const Objects& objects, const archive::Catalog& catalog,
                          const archive::Manifest& manifest);
  // Null if the chunk's file is missing or damaged.
  const Versions* AccountsIn(const Objects& objects, const archive::Chunk& chunk,
                             std::uint32_t keyspace);

  std::set<std::string> seen_manifests_;  // Their contents.
  std::map<std::string, Versions> chunks_;
  Timestamp opened_by_;  // Of the first backup that had accounts.
  std::uint64_t checked_ = 0;
};

}  // namespace flotilla::sim
