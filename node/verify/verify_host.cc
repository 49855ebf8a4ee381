#include "node/verify/verify_host.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "shard/replica/replica.h"
#include "shard/request/answers.h"
#include "shard/wire/codec_parts.h"

namespace flotilla {
namespace {

constexpr std::size_t kRunningChecksMax = 8;
constexpr Duration kSchedulePollMax = std::chrono::minutes(1);

Bytes EncodeStepResult(StatusOr<CaptureService::Response> result) {
  CaptureService::Response response;
  if (result.ok()) {
    response = *std::move(result);
  } else {
    ToMessage(result.status(), *response.mutable_error());
  }
  return Bytes(response.SerializeAsString());
}

StatusOr<CaptureService::Response> DecodeStepResult(const StatusOr<Bytes>& body) {
  if (!body.ok()) return body.status();
  CaptureService::Response response;
  Status error;
  if (!ParseMessage(body->view(), response) ||
      (response.has_error() && !FromMessage(response.error(), error))) {
    return Error(Reason::kBadRequest, "the node sent a malformed response");
  }
  if (!error.ok()) return error;
  return response;
}

const ReplicaReport* FindUnchecked(const VerifyReport& report) {
  const auto found =
      std::ranges::find(report.replicas, ReplicaVerdict::kNotChecked, &ReplicaReport::verdict);
  return found == report.replicas.end() ? nullptr : &*found;
}

}  // namespace

VerifyHost::VerifyHost(const Options& options, World world)
    : options_(options),
      world_(std::move(world)),
      strand_(world_.executor->NewBlockingStrand("verify")),
      random_(world_.seed),
      service_({.clock = world_.clock,
                .strand = strand_.get(),
                .replicas = world_.replicas,
                .findings = &findings_,
                .logger = world_.logger,
                .on_checked =
                    [this](GroupId group) {
                      if (schedule_) schedule_->NoteChecked(group, Now());
                      UpdateFindings();
                    }}),
      scope_(strand_.get()) {
  if (const Status loaded = findings_.Load(world_.data->files(), world_.data->path());
      !loaded.ok()) {
    world_.logger->warn("{}: run `kvctl verify` to find bad replicas again", MessageOf(loaded));
  }
  if (options_.interval > Duration(0)) schedule_.emplace(options_.interval, world_.clock->Now());
  world_.calls->Handle(raft::PeerMethod::kVerify, [this](NodeId, std::uint64_t, Bytes body,
                                                         raft::PeerCalls::Reply reply) {
    strand_->Post([this, body = std::move(body), reply = std::move(reply)]() mutable {
      CaptureService::Request request;
      if (!ParseMessage(body.view(), request)) {
        return reply(EncodeStepResult(Error(Reason::kBadRequest, "the request is malformed")));
      }
      service_.Serve(request,
                     [reply = std::move(reply)](StatusOr<CaptureService::Response> result) mutable {
                       reply(EncodeStepResult(std::move(result)));
                     });
    });
  });
}

void VerifyHost::Send(NodeId node, const ReplicaCheck::Request& request, Duration timeout,
                      CaptureService::Done done) {
  if (node == world_.self()) {
    strand_->Post([this, request, done = std::move(done)]() mutable {
      service_.Serve(request, std::move(done));
    });
    return;
  }
  world_.calls->Call(node, raft::PeerMethod::kVerify, Bytes(request.SerializeAsString()), timeout,
                     {}, [done = std::move(done)](const StatusOr<Bytes>& body) mutable {
                       done(DecodeStepResult(body));
                     });
}

Verification::Interrupt VerifyHost::Verify(VerifyRequest request, VerifyObserver observer) {
  const Flag interrupted = std::make_shared<std::atomic<bool>>(false);
  strand_->Post([this, request, interrupted, observer = std::move(observer)]() mutable {
    Start(request, /*automatic=*/false, interrupted, std::move(observer));
  });
  return [interrupted] { interrupted->store(true); };
}

StatusOr<std::set<NodeId>> VerifyHost::Admit(const VerifyRequest& request) const {
  if (scope_.stopping()) return StoppingError();
  if (!request.group || request.bytes_per_second < kVerifyRateMin) {
    return Error(Reason::kBadRequest, "a check needs a shard and a rate of at least 1MiB");
  }
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  const std::shared_ptr<Replica> directory = world_.replicas->Find(kDirectoryGroup);
  if (!directory || image->shards().empty()) {
    return Error(Reason::kNotReady, "this node is not a member of a cluster yet");
  }
  if (image->cluster_version() < kRecoveryVersion) {
    return Error(Reason::kVersionMismatch,
                 fmt::format("comparing replicas needs cluster version {}, and the cluster is at "
                             "version {}: upgrade all nodes, then run `kvctl upgrade finalize`",
                             kRecoveryVersion.value(), image->cluster_version().value()));
  }
  if (running_ >= kRunningChecksMax) {
    return Error(Reason::kOverloaded, "the node runs too many checks of replicas");
  }
  if (request.group == kDirectoryGroup) return NodesToCompare(directory->configuration());
  const ShardDescriptor* const shard = image->Find(request.group);
  if (shard == nullptr) {
    return Error(Reason::kShardNotFound,
                 fmt::format("there is no shard {}", request.group.value()));
  }
  const std::vector<NodeId> members = shard->Members();
  return std::set<NodeId>(members.begin(), members.end());
}

void VerifyHost::Start(VerifyRequest request, bool automatic, Flag interrupted,
                       VerifyObserver observer) {
  StatusOr<std::set<NodeId>> members = Admit(request);
  if (!members.ok()) return observer.on_end(members.status());
  ++running_;
  scope_.Spawn(RunCheck({.request = request,
                         .members = *std::move(members),
                         .page_bytes = options_.page_bytes,
                         .automatic = automatic},
                        std::move(interrupted), std::move(observer)));
}

Task<> VerifyHost::RunCheck(ReplicaCheck::Options options, Flag interrupted,
                            VerifyObserver observer) {
  ReplicaCheck check(std::move(options), {.clock = world_.clock,
                                          .scope = &scope_,
                                          .random = &random_,
                                          .interrupted = interrupted.get(),
                                          .send = std::bind_front(&VerifyHost::Send, this),
                                          .on_progress = std::move(observer.on_progress)});
  const StatusOr<VerifyReport> report = co_await check.Run();
  --running_;
  if (report.ok()) ++checks_;
  if (report.ok() && FindUnchecked(*report) != nullptr) ++incomplete_checks_;
  observer.on_end(report);
}

void VerifyHost::Poll() {
  const bool has_findings = findings_.needs_upkeep();
  if (!has_findings && options_.interval == Duration(0)) return;
  const Duration period =
      has_findings ? std::chrono::seconds(1) : std::min(options_.interval / 16, kSchedulePollMax);
  const MonoTime now = world_.clock->Now();
  if (last_poll_ != MonoTime() && now < last_poll_ + period) return;
  last_poll_ = now;
  strand_->Post([this] {
    UpdateFindings();
    StartDueCheck();
  });
}

void VerifyHost::UpdateFindings() {
  if (scope_.stopping()) return;
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  findings_.Prune([&](GroupId group, NodeId node) {
    if (const std::shared_ptr<Replica> replica = world_.replicas->Find(group))
      return replica->HasMember(node);
    // Replicas are closed while the node starts or stops.
    const ShardDescriptor* const shard = image->Find(group);
    return group == kDirectoryGroup || image->shards().empty() ||
           (shard != nullptr && shard->Has(node) && shard->Has(world_.self()));
  });
  // The next poll tries again.
  findings_.Store(world_.data->files(), world_.data->path()).IgnoreError();
}

void VerifyHost::StartDueCheck() {
  if (!schedule_ || automatic_running_ || scope_.stopping()) return;
  if (world_.directory->image()->cluster_version() < kRecoveryVersion) return;
  std::vector<VerifySchedule::Hosted> hosted;
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    hosted.push_back({.group = replica->id(), .leads = replica->leads()});
  }
  const std::optional<GroupId> due = schedule_->TakeDue(hosted, Now());
  if (!due) return;
  automatic_running_ = true;
  const auto on_end = [this](const StatusOr<VerifyReport>& report) {
    automatic_running_ = false;
    if (const ReplicaReport* const unchecked = report.ok() ? FindUnchecked(*report) : nullptr) {
      world_.logger->info("group {}: the automatic check left out the replica on node {}: {}",
                          report->group.value(), unchecked->node.value(), unchecked->detail);
    }
    strand_->Post([this] { StartDueCheck(); });
  };
  Start({.group = *due, .bytes_per_second = options_.bytes_per_second}, /*automatic=*/true,
        std::make_shared<std::atomic<bool>>(false), {.on_progress = nullptr, .on_end = on_end});
}

void VerifyHost::Stop(Closure done) {
  strand_->Post([this, done = std::move(done)]() mutable { scope_.Stop(std::move(done)); });
}

NodeHealth VerifyHost::WithFindings(NodeHealth health) const {
  findings_.AddTo(health);
  return health;
}

VerifyStats VerifyHost::stats() const {
  return {.checks = checks_.load(),
          .incomplete_checks = incomplete_checks_.load(),
          .bytes_read = service_.bytes_read(),
          .captures = service_.captures()};
}

}  // namespace flotilla
