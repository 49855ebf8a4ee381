#include "node/verify/capture_service.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "base/owed.h"
#include "node/verify/check.h"
#include "node/verify/verification.h"
#include "shard/replica/replica.h"

namespace flotilla {
namespace {

using StepResponse = CaptureService::Response;

// The writes of an asynchronous group wait behind a control entry until it is committed. The entry
// is therefore proposed only after a majority has just responded.
void ProposeCapture(const std::shared_ptr<Replica>& replica, kv::CaptureId id,
                    CaptureService::Done done) {
  Replica::ControlDone on_applied =
      [done = std::move(done)](const StatusOr<kv::ControlResult>& result) mutable {
        if (!result.ok()) return done(result.status());
        StepResponse response;
        response.set_index(result->index.value());
        done(std::move(response));
      };
  replica->ConfirmLeadership(
      {}, [weak = std::weak_ptr(replica), id,
           on_applied = std::move(on_applied)](const StatusOr<raft::Term>& term) mutable {
        Owed<StatusOr<kv::ControlResult>> owed(std::move(on_applied));
        if (!term.ok()) return owed(term.status());
        const std::shared_ptr<Replica> leader = weak.lock();
        if (!leader) return;
        leader->group().Post([leader, id, owed = std::move(owed)]() mutable {
          leader->ProposeControl({.change = kv::Capture{id}}, owed.Take());
        });
      });
}

StatusOr<StepResponse> PollCapture(kv::Store& store, kv::CaptureId id, raft::Index index) {
  // In this order, because a capture is taken before its index counts as applied.
  const bool passed = store.applied() >= index;
  ASSIGN_OR_RETURN(const std::optional<kv::CaptureSummary> summary, store.captures().Summary(id));
  StepResponse response;
  if (!summary && !passed) return response;
  if (!summary || summary->index != index) {
    return Error(Reason::kNotReady,
                 fmt::format("it received a snapshot instead of log entry {}", index.value()));
  }
  response.set_index(index.value());
  response.set_safe_point(summary->safe_point.value());
  response.set_sessions_digest(summary->sessions_digest);
  response.set_metadata_digest(summary->metadata_digest);
  return response;
}

}  // namespace

void CaptureService::Serve(const Request& request, Done done) {
  const GroupId group(request.group_id());
  const kv::CaptureId id(request.capture_id());
  const Key key(group, id);
  if (request.has_finish()) {
    Release(key);
    Remember(group, request.finish());
    return done(Response());
  }
  const std::shared_ptr<Replica> replica = world_.replicas->Find(group);
  if (!replica) return done(Error(Reason::kGroupNotFound, "the node has no open replica"));
  if (request.has_prepare()) return done(Prepare(*replica, key, request.prepare().automatic()));
  const auto hold = holds_.find(key);
  if (hold == holds_.end()) {
    return done(Error(Reason::kNotReady, "the node has restarted, or the check took too long"));
  }
  hold->second.last_step = world_.clock->Now();
  if (request.has_propose()) {
    ProposeCapture(replica, id, std::move(done));
  } else if (request.has_poll()) {
    done(PollCapture(replica->store(), id, raft::Index(request.poll().index())));
  } else if (request.has_digest()) {
    done(Digest(*replica, id, request.digest()));
  } else {
    done(Error(Reason::kUnimplemented, "the node does not know this step of a check"));
  }
}

StatusOr<StepResponse> CaptureService::Prepare(Replica& replica, Key key, bool automatic) {
  if (!holds_.contains(key)) {
    if (holds_.size() >= (automatic ? kCapturesMax / 2 : kCapturesMax)) {
      return Error(Reason::kOverloaded, "it takes part in too many checks");
    }
    const MonoTime now = world_.clock->Now();
    const TimerId timer =
        world_.strand->After(kIdleTimeout, [this, key] { ReleaseIfExpired(key); });
    holds_[key] = {.since = now, .last_step = now, .timer = timer};
    captures_ = holds_.size();
    replica.store().captures().Expect(key.second);
  }
  Response response;
  if (replica.leads()) {
    for (const NodeId node : NodesToCompare(replica.configuration())) {
      response.add_members(node.value());
    }
  }
  return response;
}

StatusOr<StepResponse> CaptureService::Digest(Replica& replica, kv::CaptureId id,
                                              const Request::Digest& step) {
  const kv::DigestRequest request{
      .rows = step.locks() ? kv::CapturedRows::kLocks : kv::CapturedRows::kVersions,
      .start = step.start(),
      .end = step.end(),
      .horizon = Timestamp(step.horizon()),
      .bytes_max = std::min(step.bytes_max(), kVerifyPageBytesMax),
      .list_rows = step.list_rows()};
  ASSIGN_OR_RETURN(kv::DigestPage page, replica.store().captures().Digest(id, request));
  bytes_read_ += page.bytes_read;
  Response response;
  response.set_digest(page.digest);
  response.set_bytes_read(page.bytes_read);
  response.set_resume(std::move(page.resume));
  for (kv::RowDigest& row : page.rows) {
    Response::Row& out = *response.add_rows();
    out.set_key(std::move(row.key));
    out.set_digest(row.digest);
  }
  return response;
}

void CaptureService::Remember(GroupId group, const Request::Finish& step) {
  const std::shared_ptr<Replica> replica = world_.replicas->Find(group);
  if (!replica || step.findings().empty()) return;
  for (const Request::Finish::Finding& finding : step.findings()) {
    const NodeId node(finding.node_id());
    if (!replica->HasMember(node)) continue;
    const bool changed = world_.findings->Set(group, node, finding.problem());
    if (!finding.problem().empty()) {
      world_.logger->error("{}", finding.problem());
    } else if (changed) {
      world_.logger->info("group {}: the replica on node {} now equals the others", group.value(),
                          node.value());
    }
  }
  world_.on_checked(group);
}

void CaptureService::ReleaseIfExpired(Key key) {
  Hold& hold = holds_.at(key);
  const Duration left =
      std::min(hold.last_step + kIdleTimeout, hold.since + kLifetimeMax) - world_.clock->Now();
  if (left <= Duration(0)) return Release(key);
  hold.timer = world_.strand->After(left, [this, key] { ReleaseIfExpired(key); });
}

void CaptureService::Release(Key key) {
  const auto hold = holds_.extract(key);
  if (!hold) return;
  world_.strand->Cancel(hold.mapped().timer);
  captures_ = holds_.size();
  // A replica that is being removed drops its captures when it closes.
  if (const auto replica = world_.replicas->Find(key.first)) {
    replica->store().captures().Release(key.second);
  }
}

}  // namespace flotilla
