// lock run|show.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cerrno>
#include <cstring>

#include "base/units.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cli/child_process.h"
#include "cmd/kvctl/cluster/contender.h"
#include "cmd/kvctl/output/table.h"

namespace flotilla::kvctl {
namespace {

// As in a shell.
constexpr int kCommandNotExecutable = 126;
constexpr int kCommandNotFound = 127;

struct LockRunFlags {
  std::string name;
  std::vector<std::string> command;
  std::string ttl = "10s";
  std::optional<std::string> wait;
  std::string value;
  std::string kill_after = "2s";
};

StatusOr<client::AcquireOptions> AcquireOptionsOf(const Session& session,
                                                  const LockRunFlags& flags) {
  client::AcquireOptions options;
  ASSIGN_OR_RETURN(options.value, session.Argument(flags.value));
  if (flags.wait) {
    const StatusOr<Duration> wait = ParseDuration(*flags.wait);
    if (!wait.ok()) return Annotate(wait.status(), "--wait");
    options.wait = *wait;
  }
  return options;
}

// Sets the session's exit code.
void SuperviseCommand(Session& session, ChildProcess& child, const LockRunFlags& flags,
                      const client::AcquireResult& lock, const Contender& contender,
                      Duration kill_after) {
  const int error =
      child.Start(flags.command, {{"FLOTILLA_FENCE", client::FormatFence(lock.fence)},
                                  {"FLOTILLA_LOCK_TOKEN", std::to_string(lock.fence.token)},
                                  {"FLOTILLA_LEASE_ID", std::to_string(lock.holder.lease_id)}});
  if (error != 0) {
    session.Fail(error == ENOENT ? kCommandNotFound : kCommandNotExecutable,
                 fmt::format("cannot run {}: {}", flags.command.front(), std::strerror(error)),
                 "COMMAND is not passed to a shell; for a script, use `sh -c SCRIPT`");
    return;
  }
  const std::optional<int> exit_code = child.Wait(contender.lost());
  if (!exit_code) child.Terminate(kill_after);
  const Status held = contender.CheckHeld();
  if (held.ok()) {
    session.exit_code = *exit_code;
    return;
  }
  session.Fail(
      Error(Reason::kLockLost,
            fmt::format("the lock {} was lost: {}", flags.name, MessageOf(held))),
      exit_code
          ? fmt::format("the command ended with code {}, but another may have held "
                        "the lock meanwhile",
                        *exit_code)
          : "the command was terminated; if an outage ended the lease, choose a longer --ttl");
}

Status RunUnderLock(Session& session, const LockRunFlags& flags) {
  ASSIGN_OR_RETURN(const std::string name, session.Argument(flags.name));
  ASSIGN_OR_RETURN(const Duration ttl, DurationOption("--ttl", flags.ttl));
  ASSIGN_OR_RETURN(const Duration kill_after, DurationOption("--kill-after", flags.kill_after));
  ASSIGN_OR_RETURN(const client::AcquireOptions options, AcquireOptionsOf(session, flags));
  ASSIGN_OR_RETURN(const client::ClientOptions client, session.ClientOptions());
  StopOnInterrupt stop;
  Contender contender(session);
  const StatusOr<client::AcquireResult> lock = contender.Acquire(client, name, ttl, options, stop);
  // It takes over the signals before the check below, so that none is missed.
  ChildProcess child;
  if (stop.Interrupted()) {
    return Error(Reason::kCancelled, "interrupted while waiting for the lock; nothing was run");
  }
  RETURN_IF_ERROR(lock.status());
  if (!lock->acquired) {
    session.Fail(kConflict,
                 fmt::format("the lock {} is held by lease {}; nothing was run", flags.name,
                             lock->holder.lease_id),
                 "allow more time with --wait; `kvctl lock show` lists the holder and the waiters");
    return absl::OkStatus();
  }
  session.Detail(fmt::format("acquired {} with token {}", flags.name, lock->fence.token));
  SuperviseCommand(session, child, flags, *lock, contender, kill_after);
  return absl::OkStatus();
}

Status ShowNamedLock(Session& session, const std::string& argument) {
  ASSIGN_OR_RETURN(const std::string name, session.Argument(argument));
  ASSIGN_OR_RETURN(const client::ClientOptions client, session.ClientOptions());
  ASSIGN_OR_RETURN(const auto locks, client::Locks::Create(client));
  ASSIGN_OR_RETURN(const client::LockState state, locks->Describe(name));
  const Format format = session.FormatFor(true);
  if (format == Format::kJson) {
    JsonArray contenders;
    for (const auto& one : state.contenders) contenders.Add(ContenderJson(one).str());
    session.PrintLine(JsonObject()
                          .Bytes("name", name)
                          .Raw("contenders", contenders.str())
                          .Number64("count", state.count)
                          .Number64("timestamp", state.timestamp.value())
                          .str());
    return absl::OkStatus();
  }
  if (state.contenders.empty()) {
    session.Note(fmt::format("the lock {} is free", session.Show(name)));
    return absl::OkStatus();
  }
  Table table({"state", ">lease", ">token", "value"});
  for (const client::LockContender& one : state.contenders) {
    const std::vector<std::string> cells{&one == state.contenders.data() ? "holder" : "waiting",
                                         std::to_string(one.lease_id), std::to_string(one.token),
                                         session.Show(one.value)};
    if (format == Format::kTable) {
      table.Add(cells);
    } else {
      session.PrintLine(fmt::format("{}", fmt::join(cells, "\t")));
    }
  }
  if (format == Format::kTable) session.Print(table.Render(session.Color()));
  if (state.count > state.contenders.size()) {
    session.Warn(fmt::format("the list is truncated: there are {} contenders", state.count));
  }
  return absl::OkStatus();
}

constexpr char kLockRunEnvironment[] =
    "Environment of the command:\n"
    "  FLOTILLA_FENCE       The value for --fence, which refuses writes once the lock is lost.\n"
    "  FLOTILLA_LOCK_TOKEN  The fencing token, which is larger for each new holder.\n"
    "  FLOTILLA_LEASE_ID    The lock's lease. Keys attached to it are deleted at the release.";

}  // namespace

void AddNamedLockCommands(CLI::App& lock, Session& session) {
  const auto run = [&session](const Status& status) {
    if (!status.ok()) session.Fail(status);
  };
  constexpr char kNameHelp[] = "The lock's name. Its contenders are keys under NAME/.";
  auto flags = std::make_shared<LockRunFlags>();
  CLI::App* command = AddCommand(
      lock, "run",
      "Run a command while holding a named lock.\n\n"
      "Waits for the lock in order of arrival, runs the command, and releases the lock. Signals "
      "are passed on to the command, and its exit code becomes kvctl's. If the lock's lease ends "
      "or cannot be renewed within its TTL, or its key is deleted, the command is terminated and "
      "the exit code is 4. It is also 4 if --wait passes. The command inherits KVCTL_* variables, "
      "but not options such as "
      "--endpoints, --keyspace or --user.",
      {{"", "kvctl lock run nightly-report -- echo 'only one of us runs'"},
       {"Write only while the lock is held, even if this process is paused.",
        "kvctl lock run migration --wait 1m -- sh -c 'kvctl put schema 2 --fence "
        "$FLOTILLA_FENCE'"}});
  command->add_option("NAME", flags->name, kNameHelp)->required();
  command->add_option("COMMAND", flags->command, "The program and its arguments, after `--`.")
      ->required();
  AddOption(*command, "--ttl DURATION", flags->ttl,
            "How long the lock outlasts a holder that has died, at least 1s.")
      ->default_str(flags->ttl);
  AddOptionalText(*command, "--wait", flags->wait,
                  "Give up after this long; 0 tries once. By default there is no limit.")
      ->option_text("DURATION");
  AddOption(*command, "--value VALUE", flags->value,
            "What `kvctl lock show` displays for this contender, such as its host.");
  AddOption(*command, "--kill-after DURATION", flags->kill_after,
            "The time between SIGTERM and SIGKILL when the lock is lost.")
      ->default_str(flags->kill_after);
  command->footer(kLockRunEnvironment);
  command->callback([=, &session] { run(RunUnderLock(session, *flags)); });

  auto name = std::make_shared<std::string>();
  command = AddCommand(lock, "show",
                       "Show the holder and the waiters of a named lock or an election.\n\n"
                       "Plain output has one line for each: its state, lease, token and value.",
                       {{"", "kvctl lock show nightly-report"}});
  command->add_option("NAME", *name, kNameHelp)->required();
  command->callback([=, &session] { run(ShowNamedLock(session, *name)); });
}

}  // namespace flotilla::kvctl
