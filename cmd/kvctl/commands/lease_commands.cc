// lease grant|keep-alive|revoke|show|list.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include "client/leases.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cli/option_values.h"
#include "cmd/kvctl/cli/stop_on_interrupt.h"
#include "cmd/kvctl/cluster/names.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/table.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

struct LeaseFlags {
  std::string ttl;
  std::uint64_t id = 0;
  bool once = false;
};

StatusOr<std::unique_ptr<client::Leases>> LeasesOf(Session& session) {
  ASSIGN_OR_RETURN(const client::ClientOptions options, session.ClientOptions());
  return client::Leases::Create(options);
}

std::uint64_t LeaseMs(Duration duration) {
  return static_cast<std::uint64_t>(std::max(duration, Duration(0)) / std::chrono::milliseconds(1));
}

JsonObject LeaseJson(std::uint64_t id, Duration ttl) {
  JsonObject json;
  json.Number64("lease_id", id).Number64("ttl_ms", LeaseMs(ttl));
  return json;
}

JsonObject LeaseInfoJson(const client::LeaseInfo& lease) {
  return LeaseJson(lease.id, lease.ttl)
      .Number64("remaining_ms", LeaseMs(lease.remaining))
      .Text("owner", lease.owner);
}

std::string LeaseTime(Duration duration) {
  if (duration < std::chrono::minutes(1)) return fmt::format("{:.1f}s", InSeconds(duration));
  return HumanSeconds(LeaseMs(duration) / 1000);
}

// Prints a table, or one line for each lease.
void PrintLeaseRows(Session& session, const std::vector<client::LeaseInfo>& leases) {
  if (session.FormatFor(true) == Format::kPlain) {
    for (const client::LeaseInfo& one : leases) {
      session.PrintLine(fmt::format("{}\t{}\t{}\t{}", one.id, LeaseMs(one.ttl),
                                    LeaseMs(one.remaining), Escape(one.owner)));
    }
    return;
  }
  Table table({">lease", ">ttl", ">remaining", "owner"});
  for (const client::LeaseInfo& one : leases) {
    table.Add({std::to_string(one.id), LeaseTime(one.ttl), LeaseTime(one.remaining),
               one.owner.empty() ? "-" : Escape(one.owner)});
  }
  session.Print(table.Render(session.Color()));
}

Status GrantLease(Session& session, const LeaseFlags& flags) {
  ASSIGN_OR_RETURN(const Duration ttl, DurationOption("TTL", flags.ttl));
  ASSIGN_OR_RETURN(const auto leases, LeasesOf(session));
  ASSIGN_OR_RETURN(const client::Lease lease, leases->Grant(ttl));
  Report(session, LeaseJson(lease.id, lease.ttl), std::to_string(lease.id));
  return absl::OkStatus();
}

Status KeepLeaseAlive(Session& session, const LeaseFlags& flags) {
  ASSIGN_OR_RETURN(const auto leases, LeasesOf(session));
  StopOnInterrupt stop;
  ASSIGN_OR_RETURN(const client::Lease lease, leases->KeepAlive(flags.id));
  Report(session, LeaseJson(lease.id, lease.ttl), "ok");
  if (flags.once) return absl::OkStatus();
  session.Note(fmt::format("renewing lease {} until Ctrl-C", lease.id));
  const client::LeaseKeeper keeper(*leases, lease);
  const std::stop_callback on_loss(keeper.lost(), [&stop] { stop.RequestStop(); });
  stop.Wait();
  RETURN_IF_ERROR(keeper.status());
  session.Note(fmt::format("stopped; the lease expires in about {}", LeaseTime(lease.ttl)));
  return absl::OkStatus();
}

Status RevokeLease(Session& session, const LeaseFlags& flags) {
  ASSIGN_OR_RETURN(const auto leases, LeasesOf(session));
  const Status revoked = leases->Revoke(flags.id);
  if (ReasonOf(revoked) == Reason::kLeaseNotFound) {
    session.Fail(Error(Reason::kLeaseNotFound,
                       "there is nothing to revoke: the lease has expired, was revoked, never "
                       "existed, or belongs to another user"),
                 "`kvctl lease list` shows the leases");
    return absl::OkStatus();
  }
  RETURN_IF_ERROR(revoked);
  Report(session, JsonObject().Number64("lease_id", flags.id).Bool("revoked", true), "ok");
  return absl::OkStatus();
}

Status ShowLease(Session& session, const LeaseFlags& flags) {
  ASSIGN_OR_RETURN(const auto leases, LeasesOf(session));
  ASSIGN_OR_RETURN(const client::LeaseInfo lease, leases->Inspect(flags.id, /*with_keys=*/true));
  const Format format = session.FormatFor(true);
  if (format == Format::kJson) {
    JsonArray keys;
    for (const client::LeasedKey& one : lease.keys) {
      keys.Add(JsonObject().Text("keyspace", one.keyspace).Bytes("key", one.key).str());
    }
    session.PrintLine(LeaseInfoJson(lease).Raw("keys", keys.str()).str());
    return absl::OkStatus();
  }
  PrintLeaseRows(session, {lease});
  Table table({"keyspace", "key"});
  for (const client::LeasedKey& one : lease.keys) {
    if (format == Format::kTable) {
      table.Add({one.keyspace, session.Show(one.key)});
    } else {
      session.PrintLine(one.keyspace + "\t" + session.Show(one.key));
    }
  }
  if (format == Format::kTable && !lease.keys.empty()) {
    session.Print("\n" + table.Render(session.Color()));
  }
  return absl::OkStatus();
}

Status ListLeases(Session& session, const LeaseFlags& /*flags*/) {
  ASSIGN_OR_RETURN(const auto leases, LeasesOf(session));
  std::vector<client::LeaseInfo> all;
  std::uint64_t after = 0;
  do {
    ASSIGN_OR_RETURN(const client::LeasePage page, leases->List(after));
    all.insert(all.end(), page.leases.begin(), page.leases.end());
    after = page.next_after;
  } while (after != 0);
  if (session.FormatFor(true) != Format::kJson) {
    PrintLeaseRows(session, all);
    return absl::OkStatus();
  }
  JsonArray json;
  for (const client::LeaseInfo& one : all) json.Add(LeaseInfoJson(one).str());
  session.PrintLine(JsonObject().Raw("leases", json.str()).str());
  return absl::OkStatus();
}

}  // namespace

void AddLeaseCommands(CLI::App& app, Session& session) {
  auto flags = std::make_shared<LeaseFlags>();
  const auto runs = [flags, &session](CLI::App* command, auto action) {
    command->callback([flags, action, &session] {
      const Status status = action(session, *flags);
      if (!status.ok()) session.Fail(status);
    });
  };
  const auto add_id = [&flags](CLI::App* command) {
    command->add_option("LEASE", flags->id, "The lease's ID, from `kvctl lease grant`.")
        ->type_name("ID")
        ->transform(LeaseIdValue)
        ->required();
  };
  CLI::App* const lease = AddCommand(
      app, "lease",
      "Grant, renew and revoke leases.\n\nA lease lasts for its TTL after its last renewal. When "
      "it ends, all keys that were written with its ID in --lease are deleted together.",
      {{"",
        "lease=$(kvctl lease grant 30s)\nkvctl put services/web/a 10.0.0.5:80 --lease $lease"}});
  lease->require_subcommand(1);

  CLI::App* command = AddCommand(*lease, "grant", "Create a lease and print its ID.",
                                 {{"", "kvctl lease grant 30s"}});
  command->add_option("TTL", flags->ttl, "How long it lasts without a renewal, from 1s to 36500d.")
      ->required();
  runs(command, GrantLease);

  command = AddCommand(
      *lease, "keep-alive",
      "Renew a lease until Ctrl-C.\n\nFails when the lease has ended, or when it could not be "
      "renewed within its TTL. Ctrl-C does not revoke the lease.",
      {{"", "lease=$(kvctl lease grant 30s)\nkvctl lease keep-alive $lease --once"}});
  add_id(command);
  command->add_flag("--once", flags->once, "Renew the lease once and return.");
  runs(command, KeepLeaseAlive);

  command = AddCommand(*lease, "revoke",
                       "End a lease and delete its keys.\n\n`kvctl lease show` lists those keys.",
                       {{"", "lease=$(kvctl lease grant 30s)\nkvctl lease revoke $lease"}});
  add_id(command);
  runs(command, RevokeLease);

  command = AddCommand(*lease, "show",
                       "Show a lease and its keys.\n\nPlain output is the line of `kvctl lease "
                       "list`, and then the keyspace and key of each attached key.",
                       {{"", "lease=$(kvctl lease grant 30s)\nkvctl lease show $lease"}});
  add_id(command);
  runs(command, ShowLease);

  command = AddCommand(*lease, "list",
                       "List the leases.\n\nPlain output has one line for each: its ID, its TTL "
                       "and remaining time in milliseconds, and its owner.",
                       {{"", "kvctl lease list"}});
  runs(command, ListLeases);
}

}  // namespace flotilla::kvctl
