#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/session_token.h"
#include "kv/format/command.h"
#include "kv/types/limits.h"
#include "server/v1/codec/api_codec.h"
#include "server/v1/codec/decode_parts.h"

namespace flotilla {
namespace {

Status DecodeSession(const v1::RequestHeader& header, GatewayRequest& call) {
  if (!header.has_session()) return absl::OkStatus();
  ASSIGN_OR_RETURN(call.session, DecodeSessionToken(header.session()));
  return absl::OkStatus();
}

template <class Request>
Status DecodeHead(const Request& request, KeyspaceNames& names, kv::CommandView& command,
                  GatewayRequest& call) {
  const v1::RequestHeader& header = request.header();
  ASSIGN_OR_RETURN(command.keyspace, names.Admit(header.keyspace()));
  command.session = {.client = ClientId(header.client_id()),
                     .sequence = header.sequence(),
                     .acknowledged_below = header.acknowledged_below(),
                     .since = Timestamp(header.since())};
  return DecodeSession(header, call);
}

Status DecodeStaleness(const v1::RequestHeader& header, GatewayRequest& call) {
  const google::protobuf::Duration& most = header.max_staleness();
  constexpr std::int64_t kSecondsMax = 365 * 24 * 3600;
  if (!header.has_max_staleness() || most.seconds() < 0 || most.nanos() < 0 ||
      most.seconds() > kSecondsMax) {
    return Error(Reason::kBadRequest,
                 "BOUNDED consistency needs max_staleness in the header, between 0 and one year");
  }
  call.staleness_max = std::chrono::seconds(most.seconds()) + Duration(most.nanos());
  return absl::OkStatus();
}

// Who may answer the read, from when. `out`: how its group evaluates it.
template <class Request>
Status DecodeConsistency(const Request& request, GatewayRequest& call, kv::Consistency& out,
                         Timestamp& as_of) {
  const bool snapshot = request.consistency() == v1::CONSISTENCY_SNAPSHOT;
  if (snapshot != (request.read_timestamp() != 0)) {
    return Error(
        Reason::kBadRequest,
        "SNAPSHOT consistency and read_timestamp must be used together: set both or neither");
  }
  as_of = Timestamp(request.read_timestamp());
  out = kv::Consistency::kLinearizable;
  RETURN_IF_ERROR(DecodeSession(request.header(), call));
  switch (request.consistency()) {
    case v1::CONSISTENCY_UNSPECIFIED:
      return absl::OkStatus();
    case v1::CONSISTENCY_LINEARIZABLE:
      call.read_by = ReadBy::kConfirmed;
      return absl::OkStatus();
    case v1::CONSISTENCY_EVENTUAL:
      out = kv::Consistency::kEventual;
      return absl::OkStatus();
    case v1::CONSISTENCY_SNAPSHOT:
      call.read_by = ReadBy::kAnyReplica;
      return absl::OkStatus();
    case v1::CONSISTENCY_SESSION:
      call.read_by = ReadBy::kAnyReplica;
      if (!call.session) call.session = Timestamp();
      return absl::OkStatus();
    case v1::CONSISTENCY_BOUNDED:
      call.read_by = ReadBy::kAnyReplica;
      return DecodeStaleness(request.header(), call);
    default:
      return Error(Reason::kConsistencyUnavailable,
                   "unknown consistency level: use LINEARIZABLE, SESSION, "
                   "BOUNDED, EVENTUAL or SNAPSHOT");
  }
}

// `leases` has one for each operation, or none.
Status Finish(const kv::CommandView& command, const v1::RequestHeader& header,
              std::vector<LeaseId> leases, KeyspaceNames& names, GatewayRequest& call) {
  RETURN_IF_ERROR(kv::ValidateCommand(command));
  WriteCall write{.command = Bytes(kv::EncodeCommand(command))};
  if (header.has_fence() || !leases.empty()) {
    WriteGuards guards{.leases = std::move(leases)};
    if (header.has_fence()) {
      ASSIGN_OR_RETURN(guards.fence, DecodeFence(header.fence(), names));
    }
    write.guards = std::make_shared<const WriteGuards>(std::move(guards));
  }
  call.call = std::move(write);
  return absl::OkStatus();
}

std::vector<LeaseId> LeasesOf(std::uint64_t id) {
  return id == 0 ? std::vector<LeaseId>() : std::vector{LeaseId(id)};
}

std::vector<LeaseId> LeasesOf(const v1::BatchRequest& batch) {
  std::vector<LeaseId> leases;
  for (int i = 0; i < batch.operations_size(); ++i) {
    const std::uint64_t id = batch.operations(i).put().lease_id();
    if (id == 0) continue;
    leases.resize(static_cast<std::size_t>(batch.operations_size()));
    leases[static_cast<std::size_t>(i)] = LeaseId(id);
  }
  return leases;
}

template <class Operation>
Status DecodePut(const Operation& put, kv::WriteOp& op) {
  op.kind = kv::WriteKind::kPut;
  op.key = put.key();
  op.value = put.value();
  if (put.has_ttl()) RETURN_IF_ERROR(DecodeTtl(put.ttl(), op));
  return absl::OkStatus();
}

Status DecodeOperation(const v1::WriteOperation& operation, kv::WriteOp& op) {
  switch (operation.operation_case()) {
    case v1::WriteOperation::kPut:
      RETURN_IF_ERROR(DecodePut(operation.put(), op));
      return operation.put().has_condition() ? DecodeCondition(operation.put().condition(), op)
                                             : absl::OkStatus();
    case v1::WriteOperation::kDelete:
      op.kind = kv::WriteKind::kDelete;
      op.key = operation.delete_().key();
      return operation.delete_().has_condition()
                 ? DecodeCondition(operation.delete_().condition(), op)
                 : absl::OkStatus();
    case v1::WriteOperation::kDeleteRange:
      op.kind = kv::WriteKind::kDeleteRange;
      op.key = operation.delete_range().start();
      op.end = operation.delete_range().end();
      return absl::OkStatus();
    case v1::WriteOperation::OPERATION_NOT_SET:
      break;
  }
  return Error(Reason::kBadRequest,
               "an operation of the batch is empty: set put, delete or delete_range");
}

Status DecodeFilter(v1::AggregateRequest& request, kv::AggregateRequest& out) {
  switch (request.filter_case()) {
    case v1::AggregateRequest::FILTER_NOT_SET:
      return absl::OkStatus();
    case v1::AggregateRequest::kValueIs:
      out.filter = kv::ValueFilter::kEquals;
      out.filter_value = std::move(*request.mutable_value_is());
      break;
    case v1::AggregateRequest::kValueContains:
      out.filter = kv::ValueFilter::kContains;
      out.filter_value = std::move(*request.mutable_value_contains());
      break;
    case v1::AggregateRequest::kValuePrefix:
      out.filter = kv::ValueFilter::kBeginsWith;
      out.filter_value = std::move(*request.mutable_value_prefix());
      break;
  }
  if (out.filter_value.size() <= kv::kValueBytesMax) return absl::OkStatus();
  return Error(Reason::kValueTooLarge,
               fmt::format("the filter has {} bytes; at most {} are allowed",
                           out.filter_value.size(), kv::kValueBytesMax));
}

}  // namespace

ScanToken TokenOf(const v1::ScanRequest& request, kv::KeyspaceId keyspace) {
  return {.keyspace = keyspace,
          .start = request.start(),
          .end = request.end(),
          .reverse = request.reverse(),
          .as_of = Timestamp(request.read_timestamp())};
}

Status DecodeRequest(v1::GetRequest& request, KeyspaceNames& names, GatewayRequest& call) {
  GetCall get;
  ASSIGN_OR_RETURN(get.keyspace, names.Admit(request.header().keyspace()));
  RETURN_IF_ERROR(CheckReadKey(request.key()));
  RETURN_IF_ERROR(DecodeConsistency(request, call, get.consistency, get.as_of));
  get.key = std::move(*request.mutable_key());
  call.call = std::move(get);
  return absl::OkStatus();
}

Status DecodeRequest(v1::HistoryRequest& request, KeyspaceNames& names, GatewayRequest& call) {
  HistoryCall history;
  ASSIGN_OR_RETURN(history.request.keyspace, names.Admit(request.header().keyspace()));
  RETURN_IF_ERROR(CheckReadKey(request.key()));
  RETURN_IF_ERROR(DecodeSession(request.header(), call));
  if (request.consistency() == v1::CONSISTENCY_EVENTUAL) {
    history.consistency = kv::Consistency::kEventual;
  } else if (request.consistency() == v1::CONSISTENCY_LINEARIZABLE) {
    call.read_by = ReadBy::kConfirmed;
  } else if (request.consistency() != v1::CONSISTENCY_UNSPECIFIED) {
    return Error(Reason::kConsistencyUnavailable,
                 "History does not support this consistency level: use LINEARIZABLE or EVENTUAL");
  }
  if (request.limit() > kv::kHistoryVersionsMax) {
    return Error(Reason::kBadRequest,
                 fmt::format("a response holds at most {} versions, but the limit is {}: lower it, "
                             "and use next_before to read the next page",
                             kv::kHistoryVersionsMax, request.limit()));
  }
  history.request.key = std::move(*request.mutable_key());
  history.request.before = Timestamp(request.before());
  history.request.limit = request.limit();
  call.call = std::move(history);
  return absl::OkStatus();
}

Status DecodeRequest(v1::BatchGetRequest& request, KeyspaceNames& names, GatewayRequest& call) {
  BatchGetCall get;
  ASSIGN_OR_RETURN(get.keyspace, names.Admit(request.header().keyspace()));
  RETURN_IF_ERROR(CheckReadKeys(request.keys()));
  RETURN_IF_ERROR(DecodeConsistency(request, call, get.consistency, get.as_of));
  get.keys.assign(std::make_move_iterator(request.mutable_keys()->begin()),
                  std::make_move_iterator(request.mutable_keys()->end()));
  call.call = std::move(get);
  return absl::OkStatus();
}

Status DecodeRequest(v1::PutRequest& request, KeyspaceNames& names, GatewayRequest& call) {
  kv::CommandView command;
  RETURN_IF_ERROR(DecodeHead(request, names, command, call));
  RETURN_IF_ERROR(DecodePut(request, command.ops.emplace_back()));
  return Finish(command, request.header(), LeasesOf(request.lease_id()), names, call);
}

Status DecodeRequest(v1::DeleteRequest& request, KeyspaceNames& names, GatewayRequest& call) {
  kv::CommandView command;
  RETURN_IF_ERROR(DecodeHead(request, names, command, call));
  kv::WriteOp& op = command.ops.emplace_back();
  op.kind = kv::WriteKind::kDelete;
  op.key = request.key();
  return Finish(command, request.header(), {}, names, call);
}

Status DecodeRequest(v1::DeleteRangeRequest& request, KeyspaceNames& names, GatewayRequest& call) {
  kv::CommandView command;
  RETURN_IF_ERROR(DecodeHead(request, names, command, call));
  kv::WriteOp& op = command.ops.emplace_back();
  op.kind = kv::WriteKind::kDeleteRange;
  op.key = request.start();
  op.end = request.end();
  return Finish(command, request.header(), {}, names, call);
}

Status DecodeRequest(v1::CompareAndSetRequest& request, KeyspaceNames& names,
                     GatewayRequest& call) {
  kv::CommandView command;
  RETURN_IF_ERROR(DecodeHead(request, names, command, call));
  kv::WriteOp& op = command.ops.emplace_back();
  op.key = request.key();
  if (request.has_value()) {
    op.kind = kv::WriteKind::kPut;
    op.value = request.value();
    if (request.has_ttl()) RETURN_IF_ERROR(DecodeTtl(request.ttl(), op));
  } else {
    op.kind = kv::WriteKind::kDelete;
    if (request.has_ttl()) {
      return Error(Reason::kBadRequest,
                   "a time to live needs a value: a request without a value deletes the key");
    }
    if (request.lease_id() != 0) {
      return Error(Reason::kBadRequest,
                   "a lease needs a value: a request without a value deletes the key");
    }
  }
  RETURN_IF_ERROR(DecodeCondition(request.condition(), op));
  return Finish(command, request.header(), LeasesOf(request.lease_id()), names, call);
}

Status DecodeRequest(v1::BatchRequest& request, KeyspaceNames& names, GatewayRequest& call) {
  kv::CommandView command;
  RETURN_IF_ERROR(DecodeHead(request, names, command, call));
  command.ops.reserve(static_cast<std::size_t>(request.operations_size()));
  for (const v1::WriteOperation& operation : request.operations()) {
    RETURN_IF_ERROR(DecodeOperation(operation, command.ops.emplace_back()));
  }
  return Finish(command, request.header(), LeasesOf(request), names, call);
}

Status DecodeRequest(v1::ScanRequest& request, KeyspaceNames& names, GatewayRequest& call) {
  ScanCall scan;
  // A scan that has begun is not cut short.
  const std::string& keyspace = request.header().keyspace();
  ASSIGN_OR_RETURN(scan.request.keyspace, request.continuation_token().empty()
                                              ? names.Admit(keyspace)
                                              : names.Find(keyspace));
  RETURN_IF_ERROR(DecodeBounds(request));
  RETURN_IF_ERROR(DecodeConsistency(request, call, scan.consistency, scan.request.as_of));
  // The smaller of the two, where 0 says nothing.
  std::uint64_t rows = request.page_size() == 0 ? kv::kScanRowsDefault : request.page_size();
  if (request.limit() != 0) rows = std::min(rows, request.limit());
  RETURN_IF_ERROR(
      DecodeRange(request, rows, TokenOf(request, scan.request.keyspace), scan.request));
  call.call = std::move(scan);
  return absl::OkStatus();
}

Status DecodeRequest(v1::AggregateRequest& request, KeyspaceNames& names, GatewayRequest& call) {
  AggregateCall aggregate;
  ASSIGN_OR_RETURN(aggregate.request.keyspace, names.Admit(request.header().keyspace()));
  RETURN_IF_ERROR(DecodeBounds(request));
  RETURN_IF_ERROR(DecodeConsistency(request, call, aggregate.consistency, aggregate.request.as_of));
  RETURN_IF_ERROR(DecodeFilter(request, aggregate.request));
  aggregate.request.start = request.start();
  aggregate.request.end = request.end();
  aggregate.request.sum = request.add_up();
  call.call = std::move(aggregate);
  return absl::OkStatus();
}

}  // namespace flotilla
