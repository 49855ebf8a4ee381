// One Watch stream.
//
// A progress response says that every watch of the stream has had exactly the events up to its
// revision, and clients resume from there. So while one is due, later events are held back.
#include <algorithm>
#include <atomic>
#include <chrono>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "base/planted.h"
#include "base/raise.h"
#include "server/etcd/api/active_watch.h"
#include "server/etcd/api/methods.h"
#include "server/etcd/api/update_inbox.h"

namespace flotilla::etcd {
namespace {

constexpr std::int64_t kNoWatchId = -1;
// Some clients never cancel a compacted watch.
constexpr std::size_t kCompactedIdsMax = 10'000;
constexpr Duration kRateLimitPause = std::chrono::milliseconds(50);
constexpr Duration kProgressRetryPause = std::chrono::milliseconds(100);
constexpr Duration kCheckpointPatience = std::chrono::milliseconds(20);
constexpr Duration kSilentCheckpointInterval = std::chrono::minutes(1);
// If a slow watch holds back the others for this long, the progress response moves to a later
// revision. The time doubles with each move.
constexpr Duration kHoldBackMin = std::chrono::milliseconds(250);
constexpr Duration kHoldBackMax = std::chrono::seconds(4);
// A response ends with the revision in which it reaches this size, or the smaller one while slow
// clients hold much memory.
constexpr std::size_t kEventBatchBytes = 512 << 10;
constexpr std::size_t kEventBatchBytesMin = 16 << 10;

void EncodeEventsEarly(Call& call, pb::WatchResponse& response) {
  pb::WatchResponse part;
  part.mutable_events()->Swap(response.mutable_events());
  if (!call.Prepend(part)) part.mutable_events()->Swap(response.mutable_events());
}

// The Go client recognizes a denial by this form.
std::string CancelReasonOf(const Status& error) {
  const std::string text(MessageOf(ToEtcdError(error)));
  return absl::IsPermissionDenied(error) ? "rpc error: code = PermissionDenied desc = " + text
                                         : text;
}

Task<Status> TakePresent(Backend* backend, Duration patience, Timestamp* now) {
  *now = co_await backend->PresentWithin(patience);
  co_return *now ? Status() : ErrorOf(Failure::kTimedOut);
}

class WatchSession {
 public:
  explicit WatchSession(Context* context)
      : context_(context),
        inbox_(std::make_shared<UpdateInbox>(*context)),
        stream_(context->backend().node().feeds().Open(inbox_)) {}
  WatchSession(const WatchSession&) = delete;
  WatchSession& operator=(const WatchSession&) = delete;
  ~WatchSession() {
    for (const auto& [serial, watch] : watches_) StopListening(watch);
  }

  Task<Status> Run();

 private:
  Task<Status> Handle(std::unique_ptr<Message> message);
  Task<Status> Create(pb::WatchCreateRequest* request);
  // Zero without a quorum, because an error would end all watches of the stream. With `refresh`, it
  // also refreshes the keyspace.
  Task<StatusOr<Timestamp>> PresentUnlessOutage(bool refresh);
  Task<StatusOr<Timestamp>> TryPresent(bool refresh, Duration patience);
  // For a watch that was created in an outage, and whose start has proved to be in the future.
  Task<Status> Resubscribe(std::uint64_t serial);
  StatusOr<KeyspaceMeters::WatchSlot> CheckCreation(const pb::WatchCreateRequest& request) const;
  void Subscribe(std::uint64_t serial, ActiveWatch& watch, bool in_outage);
  // With the reason of `error` unless that is OK.
  Task<Status> Cancel(std::uint64_t serial, Status error, std::int64_t compacted = 0);
  Task<Status> Fail(std::uint64_t serial, Status error);
  Task<Status> CancelForbidden();
  void StopListening(const ActiveWatch& watch) const {
    if (watch.listener) context_->shared->read_listeners.Remove(*watch.listener);
  }

  // Sends the updates, except what lies beyond `progress_at_`.
  Task<Status> Deliver();
  Task<Status> SendEvents(const ActiveWatch* watch, Changes changes);
  bool IsShortOfMemory(std::size_t more_bytes = 0) const;
  // Sends the response, and frees its events.
  Task<Status> SendBatch(pb::WatchResponse* response, std::size_t bytes);
  Task<Status> SendProgress(std::int64_t id, Timestamp at);
  void RequestCheckpoints(Timestamp at);
  Task<Status> AdvanceProgress();
  // Tells the watches how far they are, which needs no quorum.
  Task<Status> ReportPositions();

  bool IsTaken(std::int64_t id) const {
    return serials_.contains(id) || compacted_ids_.contains(id);
  }
  const Revisions& revisions() const { return context_->keyspace.revisions; }
  MonoTime Now() const { return context_->backend().client().Now(); }
  void WakeAfter(Duration time) const {
    context_->backend().strand().After(time, [call = context_->call] { call->Wake(); });
  }

  Context* const context_;
  const std::shared_ptr<UpdateInbox> inbox_;
  const std::unique_ptr<WatchStream> stream_;
  // Clients may use an id again, so the feed knows a watch by a serial number.
  std::map<std::uint64_t, ActiveWatch> watches_;
  std::map<std::int64_t, std::uint64_t> serials_;
  // As in etcd, a watch that ended as compacted keeps its id until the client cancels it.
  std::set<std::int64_t> compacted_ids_;
  std::uint64_t next_serial_ = 0;
  std::int64_t next_id_ = 0;
  std::vector<WatchUpdate> updates_;
  std::size_t unconsumed_bytes_ = 0;
  // A progress request has come since `progress_at_` was chosen.
  bool progress_requested_ = false;
  // One has come since the last ReportPositions().
  bool positions_requested_ = false;
  // The timestamp of the progress response that is due, or zero.
  Timestamp progress_at_;
  MonoTime progress_retry_at_;
  std::optional<MonoTime> held_since_;
  Duration hold_back_ = kHoldBackMin;
};

Task<Status> WatchSession::Run() {
  for (;;) {
    const std::uint64_t losses = context_->permit.standing().losses;
    if (!context_->TryRenewPermit()) CO_RETURN_IF_ERROR(co_await context_->AwaitPermit());
    if (context_->permit.standing().losses != losses)
      CO_RETURN_IF_ERROR(co_await CancelForbidden());
    if (std::unique_ptr<Message> request = context_->call->TakeRequest()) {
      CO_RETURN_IF_ERROR(co_await Handle(std::move(request)));
    }
    CO_RETURN_IF_ERROR(co_await Deliver());
    if (progress_requested_ || progress_at_) CO_RETURN_IF_ERROR(co_await AdvanceProgress());
    CO_RETURN_IF_ERROR(co_await context_->call->Wait());
  }
}

Task<Status> WatchSession::Handle(std::unique_ptr<Message> message) {
  auto& request = static_cast<pb::WatchRequest&>(*message);
  if (request.has_progress_request()) progress_requested_ = positions_requested_ = true;
  if (request.has_create_request())
    CO_RETURN_IF_ERROR(co_await Create(request.mutable_create_request()));
  if (!request.has_cancel_request()) co_return absl::OkStatus();
  const std::int64_t id = request.cancel_request().watch_id();
  if (const auto serial = serials_.find(id); serial != serials_.end()) {
    CO_RETURN_IF_ERROR(co_await Cancel(serial->second, Status()));
  } else if (compacted_ids_.erase(id) > 0) {
    pb::WatchResponse response;
    context_->FillHeader(context_->backend().known(), response);
    response.set_watch_id(id);
    response.set_canceled(true);
    CO_RETURN_IF_ERROR(co_await context_->call->Send(&response));
  }
  co_return absl::OkStatus();
}

StatusOr<KeyspaceMeters::WatchSlot> WatchSession::CheckCreation(
    const pb::WatchCreateRequest& request) const {
  constexpr auto kCode = absl::StatusCode::kInvalidArgument;
  RETURN_IF_ERROR(CheckKeySizes(request.key(), request.range_end()));
  if (Span::Of(request).empty()) return ErrorOf(kCode, "mvcc: watcher range is empty");
  RETURN_IF_ERROR(context_->Check(auth::Permission::kRead, Span::Of(request)));
  if (request.watch_id() != 0 && IsTaken(request.watch_id()))
    return ErrorOf(kCode, "mvcc: duplicate watch ID provided on the WatchStream");
  auto slot = context_->meters().OpenWatch(context_->keyspace.id);
  if (!slot.ok()) context_->meters().CountRefusal(context_->keyspace.id);
  return slot;
}

Task<StatusOr<Timestamp>> WatchSession::TryPresent(bool refresh, Duration patience) {
  Backend& backend = context_->backend();
  const kv::KeyspaceId before = context_->keyspace.id;
  Timestamp now;
  std::vector<Task<Status>> steps;
  steps.push_back(TakePresent(&backend, patience, &now));
  if (refresh) steps.push_back(context_->RefreshKeyspace(Now() + patience));
  CO_RETURN_IF_ERROR(co_await RunConcurrently(std::move(steps), 2));
  // The timestamp may be from before the replacement.
  if (context_->keyspace.id != before)
    CO_RETURN_IF_ERROR(co_await TakePresent(&backend, patience, &now));
  co_return now;
}

Task<StatusOr<Timestamp>> WatchSession::PresentUnlessOutage(bool refresh) {
  Backend& backend = context_->backend();
  // The first attempts are short, because the quorum may have gone a moment ago.
  for (Duration patience = kQuorumPatience; patience <= 8 * kQuorumPatience; patience *= 2) {
    if (!backend.node().HasLeader()) {
      const Timestamp probe = co_await backend.PresentIfQuorum();
      if (!probe) break;
    }
    const StatusOr<Timestamp> now = co_await TryPresent(refresh, patience);
    const Status error = ToEtcdError(now.status());
    if (error != ErrorOf(Failure::kNoLeader) && error != ErrorOf(Failure::kTimedOut)) co_return now;
  }
  co_return Timestamp();
}

Task<Status> WatchSession::Resubscribe(std::uint64_t serial) {
  CO_ASSIGN_OR_RETURN(const Timestamp now, co_await context_->backend().Present());
  stream_->Remove({serial});
  auto entry = watches_.extract(serial);
  serial = entry.key() = next_serial_++;
  ActiveWatch& watch = watches_.insert(std::move(entry)).position->second;
  serials_[watch.request.watch_id()] = serial;
  StopListening(watch);
  watch.sent = std::min(watch.sent, now);
  Subscribe(serial, watch, /*in_outage=*/false);
  co_return absl::OkStatus();
}

Task<Status> WatchSession::Create(pb::WatchCreateRequest* request) {
  // A client never retries a watch that was refused.
  while (ReasonOf(context_->permit.CountRequest()) == Reason::kLimitExceeded) {
    CO_RETURN_IF_ERROR(co_await context_->Pause(kRateLimitPause));
  }
  while (!context_->CountRequest().ok())
    CO_RETURN_IF_ERROR(co_await context_->Pause(kRateLimitPause));
  if (request->key().empty()) request->set_key(std::string(1, '\0'));
  const std::int64_t start = request->start_revision();
  const Keyspace local =
      context_->backend().FindKeyspace(context_->keyspace_name()).value_or(Keyspace());
  const bool replaced = local.id != context_->keyspace.id;
  const bool refresh = start != 0 || replaced;
  CO_ASSIGN_OR_RETURN(Timestamp now, co_await PresentUnlessOutage(refresh));
  const bool in_outage = !now;
  if (in_outage) {
    if (replaced) co_return ErrorOf(Failure::kNoLeader);
    context_->keyspace = local;
    now = context_->backend().NewestLocal(context_->keyspace.id);
    if (!now && start == 0) co_return ErrorOf(Failure::kNoLeader);
    now = std::max(now,
                   revisions().TimestampOf(std::max(context_->keyspace.compacted, kFirstRevision)));
  }
  pb::WatchResponse response;
  context_->FillHeader(now, response);
  response.set_created(true);
  StatusOr<KeyspaceMeters::WatchSlot> slot = CheckCreation(*request);
  const Status refused = slot.status();
  if (!refused.ok()) {
    request->set_watch_id(kNoWatchId);
    response.set_canceled(true);
    response.set_cancel_reason(CancelReasonOf(refused));
  } else if (request->watch_id() == 0) {
    while (IsTaken(next_id_)) ++next_id_;
    request->set_watch_id(next_id_++);
  }
  response.set_watch_id(request->watch_id());
  CO_RETURN_IF_ERROR(co_await context_->call->Send(&response));
  if (!refused.ok()) co_return absl::OkStatus();

  const std::uint64_t serial = serials_[request->watch_id()] = next_serial_++;
  ActiveWatch& watch = watches_[serial];
  watch.request = std::move(*request);
  watch.slot = *std::move(slot);
  watch.start = start != 0 ? start : revisions().Of(now) + 1;
  if (watch.start < context_->keyspace.compacted) {
    const std::int64_t compacted = std::max<std::int64_t>(context_->keyspace.compacted, 1);
    Status canceled = co_await Cancel(serial, Status(), compacted);
    co_return canceled;
  }
  watch.sent = revisions().TimestampOf(watch.start).Previous();
  // A watch from the future follows the feed from now, and skips the events before its start. In an
  // outage the start may as well be from an abandoned history, which the feed has to check.
  if (!in_outage) watch.sent = std::min(watch.sent, now);
  Subscribe(serial, watch, in_outage);
  if (progress_at_) {
    progress_at_ = std::max(now, progress_at_);
    RequestCheckpoints(progress_at_);
  }
  co_return absl::OkStatus();
}

void WatchSession::Subscribe(std::uint64_t serial, ActiveWatch& watch, bool in_outage) {
  const Span span = Span::Of(watch.request);
  const bool notified = watch.request.progress_notify();
  stream_->Add({{.id = serial,
                 .range = {context_->keyspace.id, span.start, span.end},
                 .after = watch.sent,
                 .previous_values = watch.request.prev_kv(),
                 .checkpoint_interval = notified ? context_->shared->settings.progress_interval
                                                 : kSilentCheckpointInterval,
                 .outlasts_outages = true,
                 .in_outage = in_outage}});
  if (!notified || span.is_key()) return;
  watch.listener = context_->shared->read_listeners.Add(
      context_->keyspace.id, span.start, [this, serial, &watch](Timestamp read) {
        Raise(watch.awaited, read.value());
        stream_->RequestCheckpoint({serial}, read);
      });
}

Task<Status> WatchSession::Cancel(std::uint64_t serial, Status error, std::int64_t compacted) {
  const auto removed = watches_.extract(serial);
  const ActiveWatch& watch = removed.mapped();
  StopListening(watch);
  serials_.erase(watch.request.watch_id());
  stream_->Remove({serial});
  pb::WatchResponse response;
  // Until it has started, the position of a watch from an outage may be in the future.
  const Timestamp reached = revisions().Of(watch.sent) >= watch.start ? watch.sent : Timestamp();
  context_->FillHeader(std::max(reached, context_->backend().known()), response);
  if (compacted != 0) {
    response.mutable_header()->clear_revision();
    compacted_ids_.insert(watch.request.watch_id());
    if (compacted_ids_.size() > kCompactedIdsMax) compacted_ids_.erase(compacted_ids_.begin());
  }
  response.set_watch_id(watch.request.watch_id());
  response.set_canceled(true);
  response.set_compact_revision(compacted);
  if (!error.ok()) response.set_cancel_reason(CancelReasonOf(context_->permit.Redact(error)));
  Status sent = co_await context_->call->Send(&response);
  co_return sent;
}

Task<Status> WatchSession::Fail(std::uint64_t serial, Status error) {
  const Reason reason = ReasonOf(error);
  // The end of the stream makes clients resume their watches, perhaps on another node.
  if (reason == Reason::kKeyspaceNotFound || MayPass(ToEtcdError(error))) co_return error;
  if (reason == Reason::kBadRequest) {
    Status subscribed = co_await Resubscribe(serial);
    co_return subscribed;
  }
  std::int64_t compacted = 0;
  if (reason == Reason::kTimestampTooOld) {
    CO_RETURN_IF_ERROR(co_await context_->RefreshKeyspace());
    CO_ASSIGN_OR_RETURN(const Timestamp now, co_await context_->backend().Present());
    // Clients continue from the revision that they are told, so it must stay readable for a while.
    const std::int64_t retained = context_->keyspace.retention / std::chrono::milliseconds(1) * 9 /
                                  10 * std::int64_t{kRevisionsPerMs};
    compacted = std::max(context_->keyspace.compacted, revisions().Of(now) - retained);
    const bool skipped = context_->backend().client().image()->recovery().HasSkipped(
        revisions().TimestampOf(compacted).Previous());
    if (skipped || compacted <= revisions().Of(watches_.at(serial).sent) + 1)
      compacted = revisions().Of(now);
    error = absl::OkStatus();
  }
  Status canceled = co_await Cancel(serial, std::move(error), compacted);
  co_return canceled;
}

Task<Status> WatchSession::CancelForbidden() {
  for (auto next = watches_.begin(); next != watches_.end();) {
    const auto watch = next++;
    Status allowed = context_->Check(auth::Permission::kRead, Span::Of(watch->second.request));
    if (!allowed.ok()) CO_RETURN_IF_ERROR(co_await Cancel(watch->first, std::move(allowed)));
  }
  co_return absl::OkStatus();
}

Task<Status> WatchSession::Deliver() {
  unconsumed_bytes_ += inbox_->MoveTo(updates_);
  const Timestamp limit = progress_at_ && !Planted(Plant::kEtcdProgressOvertaken)
                              ? progress_at_
                              : Timestamp(UINT64_MAX);
  std::vector<WatchUpdate> updates = std::exchange(updates_, {});
  for (WatchUpdate& update : updates) {
    const auto found = watches_.find(update.id);
    if (found == watches_.end() || update.kind == WatchUpdate::Kind::kCreated) continue;
    ActiveWatch& watch = found->second;
    if (update.kind == WatchUpdate::Kind::kFailed) {
      CO_RETURN_IF_ERROR(co_await Fail(update.id, update.error));
      continue;
    }
    auto& changes = update.changes;
    const auto later =
        std::ranges::find_if(changes, [&](const auto& one) { return one->timestamp > limit; });
    CO_RETURN_IF_ERROR(co_await SendEvents(&watch, Changes(changes.begin(), later)));
    watch.sent = std::min(update.checkpoint, limit);
    if (update.checkpoint > limit) {
      changes.erase(changes.begin(), later);
      updates_.push_back(std::move(update));
    } else if (watch.request.progress_notify() && (changes.empty() || watch.awaited != 0) &&
               revisions().Of(watch.sent) >= watch.start) {
      if (std::uint64_t awaited = watch.awaited; watch.sent.value() >= awaited) {
        watch.awaited.compare_exchange_strong(awaited, 0);
      }
      CO_RETURN_IF_ERROR(co_await SendProgress(watch.request.watch_id(), watch.sent));
    }
  }
  if (updates_.empty() && unconsumed_bytes_ > 0)
    stream_->Consumed(std::exchange(unconsumed_bytes_, 0));
  co_return absl::OkStatus();
}

Task<Status> WatchSession::SendEvents(const ActiveWatch* watch, Changes changes) {
  pb::WatchResponse response;
  response.set_watch_id(watch->request.watch_id());
  std::size_t bytes = 0;
  std::size_t encoded = 0;
  for (const std::shared_ptr<const kv::Change>& change : changes) {
    const std::int64_t revision = revisions().Of(change->timestamp);
    if (!watch->Reports(*change, revision)) continue;
    const std::size_t size = watch->BytesOf(*change);
    const bool continues = revision == response.header().revision();
    if (continues ? watch->request.fragment() &&
                        bytes + size > context_->shared->settings.limits.write_bytes
                  : bytes >= (IsShortOfMemory() ? kEventBatchBytesMin : kEventBatchBytes)) {
      response.set_fragment(continues);
      CO_RETURN_IF_ERROR(co_await SendBatch(&response, bytes));
      response.clear_fragment();
      bytes = encoded = 0;
    }
    if (!continues && !watch->request.fragment()) {
      // A revision cannot be divided, so a large one waits like a list.
      const std::size_t whole = watch->BytesOfFirstRevision(Changes(&change, &changes.back() + 1));
      // It passes the lists, unless the memory might not hold both it and the largest response.
      const bool passes_lists = whole <= context_->shared->memory_bytes / 16;
      if (whole > kEventBatchBytes && IsShortOfMemory(whole))
        CO_RETURN_IF_ERROR(co_await context_->AwaitRoom(whole, /*is_only_page=*/passes_lists));
    }
    if (bytes >= encoded + kEventBatchBytes) {
      EncodeEventsEarly(*context_->call, response);
      encoded = bytes;
    }
    if (!continues) context_->FillHeader(change->timestamp, response);
    ToEvent(*change, watch->request.prev_kv(), context_->keyspace, *response.add_events());
    bytes += size;
  }
  if (!response.events().empty()) CO_RETURN_IF_ERROR(co_await SendBatch(&response, bytes));
  co_return absl::OkStatus();
}

bool WatchSession::IsShortOfMemory(std::size_t more_bytes) const {
  const SharedState& shared = *context_->shared;
  return shared.unsent_event_bytes + more_bytes >= shared.memory_bytes / 32;
}

Task<Status> WatchSession::SendBatch(pb::WatchResponse* response, std::size_t bytes) {
  context_->shared->unsent_event_bytes += bytes;
  context_->response_bytes = bytes;
  context_->BeginSending();
  Task<Status> sending = context_->call->Send(response);
  response->mutable_events()->DeleteSubrange(0, response->events_size());
  Status sent = co_await std::move(sending);
  context_->shared->unsent_event_bytes -= bytes;
  context_->ReleaseResponses();
  co_return sent;
}

Task<Status> WatchSession::SendProgress(std::int64_t id, Timestamp at) {
  pb::WatchResponse response;
  context_->FillHeader(at, response);
  response.set_watch_id(id);
  Status sent = co_await context_->call->Send(&response);
  co_return sent;
}

void WatchSession::RequestCheckpoints(Timestamp at) {
  std::vector<std::uint64_t> serials;
  serials.reserve(watches_.size());
  for (const auto& [serial, watch] : watches_) serials.push_back(serial);
  stream_->RequestCheckpoint(std::move(serials), at);
}

Task<Status> WatchSession::ReportPositions() {
  if (!std::exchange(positions_requested_, false)) co_return absl::OkStatus();
  // The feeds have passed this timestamp, so they report at once where they are.
  RequestCheckpoints(Timestamp(1));
  const bool go_on = co_await SleepFor(kCheckpointPatience);
  if (!go_on) co_return ErrorOf(Failure::kStopped);
  CO_RETURN_IF_ERROR(co_await Deliver());
  const Timestamp local = context_->backend().NewestLocal(context_->keyspace.id);
  // A watch from the future has no position yet.
  const auto position_of = [&](const ActiveWatch& watch) {
    if (Planted(Plant::kOutageProgressAhead)) return local;
    const std::int64_t first = watch.start - (watch.sent <= local ? 1 : 0);
    return revisions().Of(watch.sent) >= first ? watch.sent : Timestamp();
  };
  const Timestamp common = watches_.empty() ? local : position_of(watches_.begin()->second);
  const auto is_there = [&](const auto& one) { return position_of(one.second) == common; };
  if (common && std::ranges::all_of(watches_, is_there)) {
    Status sent = co_await SendProgress(kNoWatchId, common);
    co_return sent;
  }
  for (const auto& one : watches_) {
    if (const Timestamp at = position_of(one.second)) {
      CO_RETURN_IF_ERROR(co_await SendProgress(one.second.request.watch_id(), at));
    }
  }
  co_return absl::OkStatus();
}

Task<Status> WatchSession::AdvanceProgress() {
  if (progress_at_ && !context_->backend().node().HasLeader()) {
    CO_RETURN_IF_ERROR(co_await ReportPositions());
  }
  if (!progress_at_) {
    if (Now() < progress_retry_at_) co_return absl::OkStatus();
    CO_ASSIGN_OR_RETURN(const Timestamp now, co_await PresentUnlessOutage(/*refresh=*/false));
    if (!now) {
      CO_RETURN_IF_ERROR(co_await ReportPositions());
      progress_retry_at_ = Now() + kProgressRetryPause;
      WakeAfter(kProgressRetryPause);
      co_return absl::OkStatus();
    }
    progress_requested_ = false;
    progress_at_ = now;
    RequestCheckpoints(now);
  }
  const auto has_arrived = [&](const auto& one) { return one.second.sent >= progress_at_; };
  const auto has_started = [&](const auto& one) {
    return one.second.start - 1 <= revisions().Of(progress_at_);
  };
  if (!std::ranges::all_of(watches_, has_arrived) && !Planted(Plant::kEtcdProgressEarly)) {
    if (!held_since_ && !updates_.empty()) {
      held_since_ = Now();
      WakeAfter(hold_back_);
    }
    if (!held_since_ || Now() < *held_since_ + hold_back_) co_return absl::OkStatus();
    hold_back_ = std::min(2 * hold_back_, kHoldBackMax);
    progress_requested_ = true;
  } else if (std::ranges::all_of(watches_, has_started)) {
    hold_back_ = kHoldBackMin;
    CO_RETURN_IF_ERROR(co_await SendProgress(kNoWatchId, progress_at_));
  } else {
    // A response for all would make a client resume a watch from the future too early.
    for (const auto& one : watches_) {
      if (!has_started(one)) continue;
      CO_RETURN_IF_ERROR(co_await SendProgress(one.second.request.watch_id(), progress_at_));
    }
  }
  progress_at_ = {};
  held_since_.reset();
  context_->call->Wake();
  co_return absl::OkStatus();
}

}  // namespace

Task<Status> Watch(Context* context) {
  WatchSession session(context);
  Status status = co_await session.Run();
  co_return status;
}

}  // namespace flotilla::etcd
