// The command line: one function that parses and runs it, and one that completes it.
#pragma once

#include <CLI/CLI.hpp>
#include <string>
#include <vector>

#include "cmd/kvctl/cli/command.h"
#include "cmd/kvctl/cli/session.h"

namespace flotilla::kvctl {

// Runs one command (without the program's name) and returns its exit code. A mistake in the flags
// prints one line and where to read on.
int RunCommandLine(Session& session, const std::vector<std::string>& words);

// What may follow: candidates for the last of `words`, which may be empty or a part.
std::vector<std::string> Complete(const std::vector<std::string>& words);

// ---- the families of commands; each adds its own to the app ------------------------------------

void AddDataCommands(CLI::App& app, Session& session);        // put, get, delete, cas
void AddScanCommand(CLI::App& app, Session& session);         // scan
void AddCountCommands(CLI::App& app, Session& session);       // count, sum
void AddBatchCommand(CLI::App& app, Session& session);        // batch
void AddExportCommand(CLI::App& app, Session& session);       // export
void AddImportCommand(CLI::App& app, Session& session);       // import
void AddTxnCommands(CLI::App& app, Session& session);         // txn
void AddLockCommands(CLI::App& app, Session& session);        // lock
void AddNamedLockCommands(CLI::App& lock, Session& session);  // lock run, show
void AddWatchCommand(CLI::App& app, Session& session);        // watch
void AddLeaseCommands(CLI::App& app, Session& session);       // lease
void AddElectCommand(CLI::App& app, Session& session);        // elect
void AddHistoryCommand(CLI::App& app, Session& session);      // history
void AddVacuumCommands(CLI::App& app, Session& session);      // vacuum
void AddVerifyCommand(CLI::App& app, Session& session);       // verify
void AddStatusCommand(CLI::App& app, Session& session);       // status
void AddDoctorCommand(CLI::App& app, Session& session);       // doctor
void AddDebugCommands(CLI::App& app, Session& session);       // debug
void AddBackupCommands(CLI::App& app, Session& session);      // backup, restore
void AddArchiveCommands(CLI::App& backup, Session& session);  // backup list, verify, prune
void AddCertCommands(CLI::App& app, Session& session);        // cert
void AddAuthCommands(CLI::App& app, Session& session);        // auth
void AddUserCommands(CLI::App& app, Session& session);        // user
void AddRoleCommands(CLI::App& app, Session& session);        // role
void AddTenantCommands(CLI::App& app, Session& session);      // tenant
void AddRecoverCommand(CLI::App& app, Session& session);      // recover
void AddUpgradeCommands(CLI::App& app, Session& session);     // upgrade
void AddMemberCommands(CLI::App& app, Session& session);      // member, leader, snapshot
void AddNodeCommands(CLI::App& app, Session& session);        // node, timestamp
void AddKeyspaceCommands(CLI::App& app, Session& session);    // keyspace
void AddShardCommands(CLI::App& app, Session& session);       // shard
void AddGroupCommands(CLI::App& app, Session& session);       // group
void AddReplicaCommands(CLI::App& app, Session& session);     // replica
void AddLostWritesCommands(CLI::App& app, Session& session);  // lost-writes
void AddJobCommands(CLI::App& app, Session& session);         // job
void AddBenchCommand(CLI::App& app, Session& session);        // bench
void AddShellCommand(CLI::App& app, Session& session);        // shell
void AddCompletionCommands(CLI::App& app, Session& session);  // completion, version
void AddHelpCommand(CLI::App& app, Session& session);         // help

// Gives the program its description, topics, examples and footer. Call it after adding the
// commands.
void DescribeProgram(CLI::App& app);
// The help of `command` itself, whichever subcommands were parsed.
std::string HelpOf(const CLI::App& command);
// Prints what `kvctl version` and `kvctl --version` print.
void PrintProgramVersion(Session& session);

}  // namespace flotilla::kvctl
