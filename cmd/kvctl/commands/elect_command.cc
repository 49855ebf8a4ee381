// elect: campaigns in an election, or follows its leader.
#include <fmt/format.h>

#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cluster/contender.h"

namespace flotilla::kvctl {
namespace {

struct ElectFlags {
  std::string name;
  std::string value;
  std::string ttl = "10s";
  bool observe = false;
  std::uint64_t count = 0;
};

void PrintElected(Session& session, const client::AcquireResult& won) {
  const std::string fence = client::FormatFence(won.fence);
  if (session.FormatFor(false) == Format::kJson) {
    session.PrintLine(ContenderJson(won.holder).Text("fence", fence).str());
  } else if (session.ForPeople()) {
    session.PrintLine(fmt::format("elected with token {}, lease {} and fence {}", won.holder.token,
                                  won.holder.lease_id, fence));
  } else {
    session.PrintLine(
        fmt::format("elected\t{}\t{}\t{}", won.holder.lease_id, won.holder.token, fence));
  }
}

Status Campaign(Session& session, const ElectFlags& flags) {
  ASSIGN_OR_RETURN(const std::string name, session.Argument(flags.name));
  ASSIGN_OR_RETURN(const std::string value, session.Argument(flags.value));
  ASSIGN_OR_RETURN(const Duration ttl, DurationOption("--ttl", flags.ttl));
  ASSIGN_OR_RETURN(const client::ClientOptions client, session.ClientOptions());
  StopOnInterrupt stop;
  Contender contender(session);
  const auto won = contender.Acquire(client, name, ttl, {.value = value}, stop);
  if (stop.Interrupted()) return absl::OkStatus();
  RETURN_IF_ERROR(won.status());
  PrintElected(session, *won);
  if (!session.Flush()) return absl::OkStatus();  // Session::Finish() reports it.

  const std::stop_callback on_loss(contender.lost(), [&stop] { stop.RequestStop(); });
  stop.Wait();
  if (const Status held = contender.CheckHeld(); !held.ok()) {
    session.Fail(Error(Reason::kLockLost,
                       fmt::format("no longer the leader of {}: {}", flags.name, MessageOf(held))),
                 "stop acting as the leader, then campaign again");
  }
  return absl::OkStatus();
}

Status ObserveElection(Session& session, const ElectFlags& flags) {
  ASSIGN_OR_RETURN(const std::string name, session.Argument(flags.name));
  ASSIGN_OR_RETURN(const client::ClientOptions client, session.ClientOptions());
  ASSIGN_OR_RETURN(const auto locks, client::Locks::Create(client));
  StopOnInterrupt stop;
  std::uint64_t leaders = 0;
  const auto print = [&](const std::optional<client::LockContender>& leader) {
    if (!leader) {
      session.Note(fmt::format("{} has no leader", session.Show(name)));
      return true;
    }
    if (session.FormatFor(false) == Format::kJson) {
      session.PrintLine(ContenderJson(*leader).str());
    } else if (session.ForPeople()) {
      session.PrintLine(fmt::format("leader: {} (token {}, lease {})", session.Show(leader->value),
                                    leader->token, leader->lease_id));
    } else {
      session.PrintLine(session.Show(leader->value));
    }
    return session.Flush() && ++leaders != flags.count;
  };
  const Status status = locks->Observe(name, print, stop.token());
  return stop.Interrupted() ? absl::OkStatus() : status;
}

}  // namespace

void AddElectCommand(CLI::App& app, Session& session) {
  auto flags = std::make_shared<ElectFlags>();
  CLI::App* const command = AddCommand(
      app, "elect",
      "Campaign in an election, or follow its leader.\n\n"
      "Candidates are elected in order of arrival. Once elected, kvctl prints `elected`, its "
      "lease, its token and its fence, and leads until Ctrl-C. If its lease ends or cannot be "
      "renewed within its TTL, or its key is deleted, the exit code is 4.",
      {{"Campaign in the background, print the leader's value, and resign.",
        "kvctl elect scheduler 10.0.0.5:80 &\nkvctl elect scheduler --observe --count 1\n"
        "kill $!"}});
  command->add_option("NAME", flags->name, "The election's name, which is that of a lock.")
      ->required();
  CLI::Option* const value = command->add_option(
      "VALUE", flags->value, "What observers see, such as this candidate's address.");
  CLI::Option* const ttl =
      AddOption(*command, "--ttl DURATION", flags->ttl,
                "How long the leadership outlasts a leader that has died, at least 1s.")
          ->default_str(flags->ttl);
  CLI::Option* const observe =
      command
          ->add_flag("--observe", flags->observe,
                     "Do not campaign. Print the value of the leader, and of each new one.")
          ->excludes(value)
          ->excludes(ttl);
  AddOption(*command, "--count N", flags->count,
            "With --observe, stop after this many leaders; 0 means no limit.")
      ->default_str("0")
      ->needs(observe);
  command->callback([flags, &session] {
    const Status status =
        flags->observe ? ObserveElection(session, *flags) : Campaign(session, *flags);
    if (!status.ok()) session.Fail(status);
  });
}

}  // namespace flotilla::kvctl
