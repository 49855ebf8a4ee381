// Context: what the task of one call works with. Lane's strand.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "server/etcd/api/backend.h"
#include "server/etcd/api/call.h"
#include "server/etcd/api/errors.h"
#include "server/etcd/api/requests.h"
#include "server/etcd/api/shared_state.h"

namespace flotilla::etcd {

struct Context {
  SharedState* shared = nullptr;
  Backend* lane_backend = nullptr;
  const MethodInfo* method = nullptr;
  std::shared_ptr<Call> call = nullptr;
  std::shared_ptr<auth::Caller> caller = nullptr;
  auth::Permit permit = {};
  // Null for a client without one. It never changes once it is set.
  std::shared_ptr<Tenant> tenant = nullptr;
  // What the call takes of that tenant's shares.
  std::array<FairShare::Hold, 3> holds = {};
  // Its id is zero if it does not exist, for a method that does not need it.
  Keyspace keyspace = {};
  // The memory of a call that does not last, without its response.
  std::size_t request_bytes = 0;
  // The size of the keys and values in the response so far.
  std::size_t response_bytes = 0;
  // Reads of the present may take the state of local replicas instead, if they find no quorum.
  bool serializable = false;
  // Set once that has happened. The response has all changes up to here, and perhaps later ones.
  std::optional<Timestamp> stale_since = {};

  Backend& backend() const { return *lane_backend; }
  const std::string& keyspace_name() const {
    return tenant != nullptr ? tenant->name : backend().common_keyspace();
  }
  // Whether the clients of this keyspace have raised the alarm.
  bool IsRaised(pb::AlarmType alarm) const;
  // Whether puts and grants get `database space exceeded`.
  bool IsOutOfSpace() const { return keyspace.full || IsRaised(pb::NOSPACE); }
  // Counts a request against the keyspace's quota: LIMIT_EXCEEDED.
  Status CountRequest() const {
    return keyspace.metered ? meters().CountRequest(keyspace.id) : Status();
  }
  KeyspaceMeters& meters() const { return backend().client().gateway()->meters(); }
  // The timestamp for a call that only reads.
  Task<StatusOr<Timestamp>> BeginReading(bool may_be_stale);
  // The revision to report for what was read at `at`.
  std::int64_t RevisionOf(Timestamp at) const {
    return keyspace.revisions.Of(stale_since.value_or(at));
  }
  template <class Response>
  void FillHeader(Timestamp at, Response& response) const {
    backend().FillHeader(keyspace.id ? RevisionOf(at) : 1, *response.mutable_header());
  }
  Status Check(auth::Permission permission, const Span& span) const {
    if (!permit.enforced()) return absl::OkStatus();
    return permit.CheckRange(permission, keyspace_name(), span.start, span.end);
  }
  bool is_large() const { return request_bytes > (64 << 10); }
  // Waits until the claim has that weight. At the deadline it fails with `too many requests`.
  Task<Status> AwaitTurn(MemoryQueue::Claim* claim, std::size_t weight, MonoTime deadline) const;
  // Takes the call's memory out of the shared counts.
  void ReleaseRequest();
  // The same for the whole call.
  void Close();
  // Whether the response may grow by `bytes` now. If not, AwaitRoom() must follow.
  StatusOr<bool> TryReserve(std::size_t bytes, bool is_only_page = false) const;
  Task<Status> AwaitRoom(std::size_t bytes, bool is_only_page = false) const;
  // The response so far goes to the transport.
  void BeginSending() const {
    if (auto& claim = call->claim())
      claim->BeginSending(response_bytes * call->copies_of_response(), backend().client().Now());
  }
  void ReleaseResponses() {
    response_bytes = 0;
    call->ReleaseReservation();
    call->bypass().reset();
  }
  // For a call that lasts: takes the caller's present rights. If that fails, AwaitPermit() must
  // follow.
  bool TryRenewPermit() {
    permit = auth::PermitOf(caller);
    const auth::Standing& standing = permit.standing();
    return HasSameTenant() && (!standing.enforced || (standing.account && !standing.stale));
  }
  // False once the caller's user has joined or left a tenant.
  bool HasSameTenant() const {
    const std::string& now = permit.rights().tenant();
    return tenant != nullptr ? now == tenant->name : now.empty();
  }
  // The same, but it waits for as long as the node cannot confirm the rights.
  Task<Status> AwaitPermit();
  // Fails if the call is aborted or the node stops.
  Task<Status> Pause(Duration time) const;
  // `what` continues "user U may not".
  Status CheckAdministrator(std::string_view what) const {
    return permit.rights().admin() ? Status() : permit.Deny(what);
  }
  // The same for what concerns only the keyspace, which a tenant may do too.
  Status CheckOwner(std::string_view what) const {
    return tenant != nullptr ? Status() : CheckAdministrator(what);
  }
  // Writes a line to the audit log.
  void AuditChange(const Message& request, const Status& outcome) const;
  // Learns of all earlier compactions.
  Task<Status> RefreshKeyspace(MonoTime deadline = MonoTime::max()) {
    CO_ASSIGN_OR_RETURN(const Keyspace now,
                        co_await backend().OpenKeyspace(keyspace_name(), deadline));
    // One that was restored or undropped is compacted at its start.
    if (now.id != keyspace.id && !now.restored)
      co_return Error(Reason::kKeyspaceNotFound, "the keyspace was dropped");
    keyspace = now;
    co_return absl::OkStatus();
  }
};

}  // namespace flotilla::etcd
