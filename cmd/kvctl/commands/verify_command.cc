// verify: has the replicas of each shard compared, one shard after the other.
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <grpcpp/grpcpp.h>

#include <algorithm>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "base/types.h"
#include "client/errors.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cli/option_values.h"
#include "cmd/kvctl/cluster/shards.h"
#include "cmd/kvctl/output/table.h"
#include "cmd/kvctl/output/text.h"
#include "cmd/kvctl/output/verify_output.h"
#include "flotilla/v1/verify.grpc.pb.h"

namespace flotilla::kvctl {
namespace {

constexpr Duration kVerifyKeepAlive = std::chrono::seconds(10);
// How often the shards are listed again for those that were split or merged during the run.
constexpr int kVerifyRoundsMax = 4;

struct VerifyFlags {
  std::uint64_t shard = 0;
  std::uint64_t rate = 64 << 20;
};

class VerifyRun {
 public:
  VerifyRun(Session& session, const VerifyFlags& flags, std::vector<std::string> endpoints)
      : session_(session), flags_(flags), endpoints_(std::move(endpoints)) {}

  // SHARD_BUSY if the shards keep changing. The shards that were checked before an error stay.
  Status CheckAll() {
    for (int round = 0;; ++round) {
      ASSIGN_OR_RETURN(const std::vector<v1::Shard> pending, ListUnchecked());
      if (pending.empty()) return absl::OkStatus();
      if (round == kVerifyRoundsMax) {
        return Error(Reason::kShardBusy, "shards are being split or merged: run the command again");
      }
      const std::size_t total = checked_.size() + pending.size();
      for (const v1::Shard& shard : pending) {
        const Status status = Check(shard, total);
        if (ReasonOf(status) != Reason::kShardNotFound || flags_.shard != 0)
          RETURN_IF_ERROR(status);
      }
      if (flags_.shard != 0) return absl::OkStatus();
    }
  }

  const std::vector<VerifiedShard>& checked() const { return checked_; }

 private:
  using Bounds = std::tuple<std::uint64_t, std::string, std::uint32_t>;
  // A shard's start never changes.
  static Bounds BoundsOf(const v1::Shard& shard) {
    return {shard.group_id(), shard.end(), shard.past_last_slot()};
  }

  StatusOr<std::vector<v1::Shard>> ListUnchecked() {
    std::vector<v1::Shard> shards;
    if (flags_.shard != kDirectoryGroup.value()) {
      v1::ListShardsRequest request;
      request.set_keyspace(session_.flags.keyspace);
      request.set_group_id(flags_.shard);
      ASSIGN_OR_RETURN(shards, FetchShards(session_, request));
      // A request for one shard ignores the keyspace.
      std::erase_if(shards, [&](const v1::Shard& shard) {
        return !request.keyspace().empty() && shard.keyspace() != request.keyspace();
      });
    }
    if (flags_.shard <= kDirectoryGroup.value() && session_.flags.keyspace.empty()) {
      shards.emplace(shards.begin())->set_group_id(kDirectoryGroup.value());
    }
    if (shards.empty()) {
      return Error(Reason::kShardNotFound, fmt::format("keyspace {} has no shard {}",
                                                       session_.flags.keyspace, flags_.shard));
    }
    // A shard that was merged away is checked as part of its neighbor.
    std::erase_if(checked_, [&](const VerifiedShard& one) {
      return OutcomeOf(one) == VerifyOutcome::kIncomplete &&
             !std::ranges::contains(shards, one.report.group_id(), &v1::Shard::group_id);
    });
    std::erase_if(shards, [&](const v1::Shard& shard) { return seen_.contains(BoundsOf(shard)); });
    return shards;
  }

  // A shard is checked again if its bounds have changed. A difference is never forgotten.
  void Record(VerifiedShard shard) {
    const auto earlier = std::ranges::find(checked_, shard.report.group_id(),
                                           [](const auto& one) { return one.report.group_id(); });
    if (earlier == checked_.end()) {
      checked_.push_back(std::move(shard));
    } else if (OutcomeOf(*earlier) != VerifyOutcome::kDiffers) {
      *earlier = std::move(shard);
    }
  }

  // Tries each endpoint once, beginning with the one that worked last.
  Status Check(const v1::Shard& shard, std::size_t total) {
    Status status;
    for (std::size_t tried = 0; tried < endpoints_.size(); ++tried) {
      status = CheckThrough(endpoints_.front(), shard, total);
      const Reason reason = ReasonOf(status);
      if (reason != Reason::kUnreachable && reason != Reason::kNodeStopping &&
          reason != Reason::kNotReady && reason != Reason::kOverloaded) {
        break;
      }
      std::ranges::rotate(endpoints_, endpoints_.begin() + 1);
    }
    return status;
  }

  Status CheckThrough(const std::string& endpoint, const v1::Shard& shard, std::size_t total) {
    std::shared_ptr<grpc::Channel>& channel = channels_[endpoint];
    ASSIGN_OR_RETURN(const client::Admin* const admin, session_.Admin());
    if (!channel) channel = admin->ChannelTo(endpoint, kVerifyKeepAlive);
    v1::VerifyShardRequest request;
    request.set_group_id(shard.group_id());
    request.set_bytes_per_second(flags_.rate);
    grpc::ClientContext context;
    v1::Verification::Stub stub(channel);
    const auto stream = stub.VerifyShard(&context, request);
    v1::VerifyShardResponse last;
    do {
      session_.Progress(fmt::format("verifying shard {} ({} of {}): {}", shard.group_id(),
                                    checked_.size() + 1, total, HumanBytes(last.bytes_read())));
    } while (stream->Read(&last));
    session_.Progress("");
    const grpc::Status ended = stream->Finish();
    if (last.has_report()) {
      seen_.insert(BoundsOf(shard));
      Record(
          {.keyspace = shard.keyspace(), .bytes_read = last.bytes_read(), .report = last.report()});
      return absl::OkStatus();
    }
    if (ended.error_code() == grpc::StatusCode::UNIMPLEMENTED) {
      return Error(Reason::kVersionMismatch,
                   fmt::format("{} runs a release before 0.5.0: upgrade all nodes, then run `kvctl "
                               "upgrade finalize`",
                               endpoint));
    }
    // Only a failure of the connection has no details.
    if (ended.error_details().empty()) {
      return Error(Reason::kUnreachable, fmt::format("{}: {}", endpoint, ended.error_message()));
    }
    return client::FromGrpc(ended.error_code(), ended.error_message(), ended.error_details(),
                            endpoint);
  }

  Session& session_;
  const VerifyFlags flags_;
  std::vector<std::string> endpoints_;
  std::map<std::string, std::shared_ptr<grpc::Channel>> channels_;
  std::set<Bounds> seen_;
  std::vector<VerifiedShard> checked_;
};

void PrintVerified(Session& session, const std::vector<VerifiedShard>& shards,
                   VerifyOutcome outcome) {
  const Format format = session.FormatFor(true);
  if (format == Format::kJson) return session.PrintLine(VerifyJson(shards, outcome));
  Table table(kVerifyColumns);
  const ShowKey show = [&](std::string_view key) { return session.Show(key); };
  for (const VerifiedShard& shard : shards) {
    for (const std::vector<std::string>& row : VerifyRows(shard, show)) {
      if (format == Format::kPlain) session.PrintLine(fmt::format("{}", fmt::join(row, "\t")));
      table.Add(row);
    }
  }
  if (format == Format::kTable) session.Print(table.Render(session.Color()));
}

Status VerifyReplicas(Session& session, const VerifyFlags& flags) {
  if (flags.rate < (1 << 20)) return Error(Reason::kBadRequest, "--rate must be at least 1MiB");
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  VerifyRun run(session, flags, admin->endpoints());
  Status ended = run.CheckAll();
  const std::vector<VerifiedShard>& shards = run.checked();
  if (shards.empty()) return ended;
  const std::size_t differing = CountOutcomes(shards, VerifyOutcome::kDiffers);
  const std::size_t incomplete = CountOutcomes(shards, VerifyOutcome::kIncomplete);
  VerifyOutcome outcome = VerifyOutcome::kEqual;
  if (incomplete > 0 || !ended.ok()) outcome = VerifyOutcome::kIncomplete;
  if (differing > 0) outcome = VerifyOutcome::kDiffers;
  PrintVerified(session, shards, outcome);
  const std::string all = fmt::format("{} shard{}", shards.size(), shards.size() == 1 ? "" : "s");
  if (!ended.ok()) session.Fail(Annotate(ended, "the check is incomplete"));
  if (differing > 0) {
    session.Fail(kUnhealthy,
                 fmt::format("replicas differ or are corrupt in {} of {}", differing, all),
                 "docs/verify.md says how to replace a replica");
  } else if (incomplete > 0) {
    session.Fail(kUnavailable,
                 fmt::format("the check is incomplete: no difference was found, but replicas were "
                             "left out in {} of {}",
                             incomplete, all),
                 "run it again when `kvctl status` reports a healthy cluster");
  } else if (ended.ok() && session.FormatFor(true) == Format::kTable) {
    session.PrintLine(fmt::format("all replicas are equal in {}", all));
  }
  return absl::OkStatus();
}

}  // namespace

void AddVerifyCommand(CLI::App& app, Session& session) {
  auto flags = std::make_shared<VerifyFlags>();
  CLI::App* const command = AddCommand(
      app, "verify",
      "Compare the replicas of every shard, and name those that differ.\n\nEach shard's replicas "
      "are compared at one log index while the cluster keeps serving. With --keyspace, only that "
      "keyspace is checked. Exits with 9 if a replica differs or is corrupt, and with 5 if one "
      "could not be checked. To check a backup, use `kvctl backup verify`.",
      {{"", "kvctl verify -o table"},
       {"Check one shard slowly.", "kvctl verify --shard 2 --rate 4MiB"}});
  AddOption(*command, "--shard SHARD", flags->shard, "Check only this shard. 1 is the directory.");
  AddOption(*command, "--rate SIZE", flags->rate,
            "Maximum bytes per second that each replica reads, before compression. At least 1MiB.")
      ->type_name("SIZE")
      ->default_str("64MiB")
      ->transform(SizeValue);
  command->callback([flags, command, &session] {
    if (command->count("--shard") > 0 && flags->shard == 0) {
      session.Fail(kUsage, "there is no shard 0", "`kvctl shard list` lists the shards");
    } else if (const Status done = VerifyReplicas(session, *flags); !done.ok()) {
      session.Fail(done);
    }
  });
}

}  // namespace flotilla::kvctl
