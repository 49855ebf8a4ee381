#include "server/v1/session/watch_session.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <chrono>
#include <optional>
#include <utility>

#include "server/v1/codec/api_codec.h"
#include "server/v1/codec/watch_codec.h"

namespace flotilla {
namespace {

constexpr Duration kWatchRefreshTimeout = std::chrono::seconds(10);
constexpr std::size_t kStreamPartsMax = 1'000'000;

void AddWatchError(std::uint64_t watch_id, const Status& error, WatchResponses& out) {
  v1::WatchUpdate update;
  EncodeError(error, *update.mutable_error());
  out.Add(watch_id, update);
}

}  // namespace

void WatchSession::OnRequest(v1::WatchRequest request, Closure done) {
  const bool all_known = std::ranges::all_of(request.create(), [this](const v1::WatchCreate& one) {
    const std::optional<kv::KeyspaceId> keyspace = world_.gateway->FindKeyspace(one.keyspace());
    return keyspace && CheckWatchOrigin(one, world_.cluster_id(), *keyspace).ok();
  });
  auto handle = [self = shared_from_this(), request = std::move(request),
                 done = std::move(done)](const Status& refreshed) mutable {
    self->Handle(request, refreshed, done);
    if (done != nullptr) done();
  };
  if (all_known) return handle(absl::OkStatus());
  world_.gateway->RefreshKeyspaces(world_.clock->Now() + kWatchRefreshTimeout, std::move(handle));
}

void WatchSession::Handle(v1::WatchRequest& request, const Status& refreshed, Closure& done) {
  const MutexLock lock(mutex_);
  if (wire_ == nullptr) return;
  const auth::Permit permit = auth::PermitOf(world_.caller);
  if (stream_ == nullptr) stream_ = world_.feeds->Open(shared_from_this());
  for (const std::uint64_t id : request.cancel()) {
    const auto known = by_client_id_.find(id);
    if (known != by_client_id_.end()) Remove(watches_.find(known->second));
  }
  WatchResponses out;
  KeyspaceNames names(world_.gateway);
  std::vector<WatchSpec> specs;
  for (v1::WatchCreate& create : *request.mutable_create()) {
    if (by_client_id_.contains(create.watch_id())) {
      end_ =
          Error(Reason::kBadRequest,
                fmt::format("watch id {} is in use on this stream: choose a new id for each watch",
                            create.watch_id()));
      break;
    }
    Status error = Create(create, permit, names, specs);
    const bool needs_directory =
        ReasonOf(error) == Reason::kKeyspaceNotFound || ReasonOf(error) == Reason::kTimestampTooOld;
    if (needs_directory && !refreshed.ok()) error = refreshed;
    if (!error.ok()) AddWatchError(create.watch_id(), error, out);
  }
  if (!specs.empty()) stream_->Add(std::move(specs));
  Flush(out);
  if (backlog_.full()) request_done_ = std::exchange(done, nullptr);
}

Status WatchSession::Create(v1::WatchCreate& create, const auth::Permit& permit,
                            KeyspaceNames& names, std::vector<WatchSpec>& specs) {
  RETURN_IF_ERROR(NormalizeWatchBounds(create));
  if (permit.enforced()) {
    RETURN_IF_ERROR(permit.CountRequest());
    RETURN_IF_ERROR(permit.CheckCurrent());
    RETURN_IF_ERROR(permit.CheckRange(auth::Permission::kRead, create.keyspace(), create.start(),
                                      create.end()));
  }
  ASSIGN_OR_RETURN(const kv::KeyspaceId keyspace, names.Admit(create.keyspace()));
  const ClusterId cluster = world_.cluster_id();
  RETURN_IF_ERROR(CheckWatchOrigin(create, cluster, keyspace));
  if (parts_ >= kStreamPartsMax) {
    return Error(Reason::kOverloaded,
                 "a stream carries at most 1,000,000 watches: open another stream");
  }
  KeyspaceMeters& meters = world_.gateway->meters();
  StatusOr<KeyspaceMeters::WatchSlot> slot = meters.OpenWatch(keyspace);
  if (!slot.ok()) {
    meters.CountRefusal(keyspace);
    return slot.status();
  }
  ASSIGN_OR_RETURN(std::vector<WatchSpec> parts, DecodeWatch(create, keyspace, *world_.feeds));
  const auto count = static_cast<std::uint32_t>(parts.size());
  const bool starts_now = !parts.front().after && !parts.front().snapshot_from;
  Watch watch{.id = create.watch_id(),
              .keyspace = create.keyspace(),
              .start = create.start(),
              .end = create.end(),
              .parts = count,
              .previous_values = create.previous_values(),
              .starting = starts_now ? count : 1,
              .created = std::make_unique<v1::WatchCreated>(),
              .slot = *std::move(slot)};
  for (const WatchSpec& part : parts) {
    EncodeWatchPart(part, WatchOrigin(cluster, keyspace), *watch.created->add_parts());
  }
  by_client_id_.emplace(watch.id, next_id_);
  watches_.emplace(next_id_, std::move(watch));
  parts_ += count;
  for (WatchSpec& part : parts) specs.emplace_back(std::move(part)).id = next_id_++;
  return absl::OkStatus();
}

void WatchSession::OnUpdates(std::vector<WatchUpdate> updates, std::size_t bytes) {
  const MutexLock lock(mutex_);
  if (wire_ == nullptr) return;
  backlog_.Add(std::move(updates), bytes);
  Deliver();
}

void WatchSession::Deliver() {
  const auth::Permit permit = auth::PermitOf(world_.caller);
  for (bool more = true; more && wire_ != nullptr;) {
    const WatchBacklog::Portion portion = backlog_.Take();
    WatchResponses out;
    Review(permit, out);
    for (const WatchUpdate& update : portion.updates) {
      if (end_.ok()) Forward(update, permit, out);
    }
    Flush(out, portion.weight);
    more = !portion.updates.empty();
  }
}

void WatchSession::Forward(const WatchUpdate& update, const auth::Permit& permit,
                           WatchResponses& out) {
  auto found = watches_.upper_bound(update.id);
  if (found == watches_.begin()) return;
  --found;
  Watch& watch = found->second;
  if (update.id - found->first >= watch.parts) return;  // It was removed.
  const auto part = static_cast<std::uint32_t>(update.id - found->first);
  if (ReasonOf(update.error) == Reason::kNodeStopping) {
    end_ = update.error;
  } else if (update.kind == WatchUpdate::Kind::kFailed) {
    AddWatchError(watch.id, permit.Redact(update.error), out);
    Remove(found);
  } else if (watch.created != nullptr) {
    NoteStart(watch, part, update, out);
  } else if (update.kind != WatchUpdate::Kind::kCreated) {
    out.AddEvents(watch.id, part, update, watch.previous_values);
  }
}

// While other parts of a watch from now are starting, a part's changes only move its start.
void WatchSession::NoteStart(Watch& watch, std::uint32_t part, const WatchUpdate& update,
                             WatchResponses& out) {
  watch.created->mutable_parts(static_cast<int>(part))->set_checkpoint(update.checkpoint.value());
  if (update.kind != WatchUpdate::Kind::kCreated || --watch.starting > 0) return;
  for (v1::WatchPart& other : *watch.created->mutable_parts()) {
    if (other.checkpoint() == 0) other.set_checkpoint(update.checkpoint.value());
  }
  v1::WatchUpdate created;
  created.set_allocated_created(watch.created.release());
  out.Add(watch.id, created);
}

void WatchSession::ReviewRights() { OnUpdates({}, 0); }

void WatchSession::Review(const auth::Permit& permit, WatchResponses& out) {
  if (!permit.enforced()) return;
  end_.Update(permit.CheckCurrent());
  const std::uint64_t losses = permit.standing().losses;
  if (!end_.ok() || std::exchange(losses_reviewed_, losses) == losses) return;
  for (auto next = watches_.begin(); next != watches_.end();) {
    const auto current = next++;
    const Watch& watch = current->second;
    const Status allowed =
        permit.CheckRange(auth::Permission::kRead, watch.keyspace, watch.start, watch.end);
    if (allowed.ok()) continue;
    AddWatchError(watch.id, allowed, out);
    Remove(current);
  }
}

void WatchSession::Remove(Watches::iterator watch) {
  for (std::uint32_t i = 0; i < watch->second.parts; ++i) removed_.push_back(watch->first + i);
  parts_ -= watch->second.parts;
  by_client_id_.erase(watch->second.id);
  watches_.erase(watch);
}

void WatchSession::Flush(WatchResponses& out, WatchBacklog::Weight weight) {
  if (!removed_.empty()) stream_->Remove(std::exchange(removed_, {}));
  if (std::vector<std::string> messages = out.Take(); !messages.empty()) {
    backlog_.NoteSent(weight);
    wire_->Send(std::move(messages));
  } else if (weight.credit > 0) {
    stream_->Consumed(weight.credit);
  }
  if (end_.ok()) return;
  std::exchange(wire_, nullptr)->End(end_);
  backlog_ = {};
  stream_ = nullptr;
}

void WatchSession::Consumed(std::size_t credit) {
  Closure done;
  {
    const MutexLock lock(mutex_);
    if (stream_ == nullptr) return;
    if (const std::size_t bytes = backlog_.NoteWritten(credit); bytes > 0) stream_->Consumed(bytes);
    Deliver();
    if (!backlog_.full()) done = std::exchange(request_done_, nullptr);
  }
  if (done != nullptr) done();
}

std::uint64_t WatchSession::WriteInFlight() {
  const MutexLock lock(mutex_);
  return wire_ == nullptr ? 0 : wire_->WriteInFlight();
}

void WatchSession::Disconnect() {
  const MutexLock lock(mutex_);
  if (wire_ != nullptr) wire_->Disconnect();
}

void WatchSession::Close() {
  const MutexLock lock(mutex_);
  wire_ = nullptr;
  backlog_ = {};
  request_done_ = nullptr;
  watches_.clear();
  stream_ = nullptr;
}

}  // namespace flotilla
