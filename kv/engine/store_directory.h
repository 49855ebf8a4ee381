// StoreDirectory: the layout of a group's directory, and the renames that replace its database.
//
//   db/           the database
//   db.new/       a received snapshot that is about to become db/
//   db.old/       the database that is being replaced
//   base/, ahead  the rollback base and its marker (kv/store/checkpoints.h)
//   checkpoints/  outgoing snapshots
//   incoming/     a snapshot that is being received
//   child/, birth a split's child under construction; in the child, its range (kv/store/split.h)
//   taking/       the files that a merge ingests (kv/store/merge.h)
//
// An install moves the received directory to db.new, db to db.old, and db.new to db, and syncs each
// step. A restart therefore finds the old state (db, perhaps with a db.new to drop) or the new one
// (db.new without db, to be moved; or db with a db.old to drop). A full disk can stop any of these
// methods between two steps, and each can be called again.
//
// The paths may be read on any thread. The other methods belong to the apply strand.
#pragma once

#include <rocksdb/env.h>

#include <string>
#include <utility>

#include "base/status.h"

namespace flotilla::kv {

class StoreDirectory {
 public:
  StoreDirectory(rocksdb::Env& env, std::string root)
      : env_(env), root_(std::move(root)), db_(root_ + "/db") {}

  const std::string& root() const { return root_; }
  const std::string& db() const { return db_; }
  std::string base() const { return root_ + "/base"; }
  std::string ahead() const { return root_ + "/ahead"; }
  std::string checkpoints() const { return root_ + "/checkpoints"; }
  std::string child() const { return root_ + "/child"; }
  std::string birth() const { return root_ + "/birth"; }
  std::string taking() const { return root_ + "/taking"; }

  Status Create() const;
  Status Sync() const;

  // At start-up: completes or undoes an install, and removes all temporary directories.
  Status FinishInterruptedInstall() const;

  // Moves a received snapshot to db.new. Returns false if an earlier attempt has already made it
  // the database.
  StatusOr<bool> StageSnapshot(const std::string& received) const;
  // Makes db.new the database, which must be closed.
  Status ActivateSnapshot() const;
  // Removes db.old.
  Status RemoveReplacedDatabase() const;

  // Makes base/, if it exists, the database, which must be closed.
  Status RestoreBase() const;

 private:
  std::string staged() const { return db_ + ".new"; }
  std::string replaced() const { return db_ + ".old"; }
  // Renames the directory to db, and an existing db to db.old before that.
  Status ReplaceDatabaseWith(const std::string& directory) const;

  rocksdb::Env& env_;
  const std::string root_;
  const std::string db_;
};

}  // namespace flotilla::kv
