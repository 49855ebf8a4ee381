// The hand-written bodies of peer calls that cluster versions 1 and 2 use. Their bytes never
// change.
//
// Each function has the contract of its namesake in namespace flotilla, which uses Protocol
// Buffers. Only the translator and tests call them.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "node/control/node_stats.h"
#include "node/control/replication_watch.h"
#include "raft/snapshot_wire.h"
#include "shard/admin/admin.h"
#include "shard/bootstrap/formation_codec.h"
#include "shard/lost_writes/lost_writes_calls.h"
#include "shard/vacuum/readers.h"
#include "shard/wire/forward_codec.h"
#include "shard/wire/wait_report.h"

namespace flotilla::wire_v1 {

std::string EncodeForwardedRequests(const ForwardedRequests& forwarded, MonoTime now);
StatusOr<ForwardedRequests> DecodeForwardedRequests(const Bytes& body, MonoTime now);
std::string EncodeForwardedAnswers(const std::vector<GatewayAnswer>& answers);
StatusOr<std::vector<GatewayAnswer>> DecodeForwardedAnswers(std::string_view body);

std::string EncodeAdminRequest(const AdminRequest& request, Duration left);
StatusOr<AdminRequest> DecodeAdminRequest(std::string_view body, Duration& left);
std::string EncodeAdminResult(const AdminResult& result);
StatusOr<AdminResult> DecodeAdminResult(std::string_view body);

std::string EncodeHello(const Hello& hello);
StatusOr<Hello> DecodeHello(std::string_view body);
std::string EncodeFoundingCall(const FoundingCall& call);
StatusOr<FoundingCall> DecodeFoundingCall(std::string_view body);
std::string EncodeJoinCall(const JoinCall& call);
StatusOr<JoinCall> DecodeJoinCall(std::string_view body);
std::string EncodeAdmission(const Admission& admission);
StatusOr<Admission> DecodeAdmission(std::string_view body);

std::string EncodeWaits(const std::vector<ReportedWait>& waits);
StatusOr<std::vector<ReportedWait>> DecodeWaits(std::string_view bytes);
std::string EncodeDeadlocks(const std::vector<Deadlock>& deadlocks);
StatusOr<std::vector<Deadlock>> DecodeDeadlocks(std::string_view bytes);
std::string EncodeTxnIds(const std::vector<kv::TxnId>& txns);
StatusOr<std::vector<kv::TxnId>> DecodeTxnIds(std::string_view bytes);

std::string EncodeNodeStats(const NodeStats& stats);
StatusOr<NodeStats> DecodeNodeStats(std::string_view body);
std::string EncodeSurvey(const std::vector<ShardSurvey>& shards);
StatusOr<std::vector<ShardSurvey>> DecodeSurvey(std::string_view body);
std::string EncodeReader(const std::optional<OldestReader>& reader);
StatusOr<std::optional<OldestReader>> DecodeReader(std::string_view bytes, NodeId node);
std::string EncodeReplicationNews(const ReplicationNews& news);
StatusOr<ReplicationNews> DecodeReplicationNews(std::string_view bytes);
std::string EncodeReplicationResponse(const Status& status);
bool DecodeReplicationResponse(std::string_view bytes, Status& status);

std::string EncodeLostRequest(const LostRequest& request);
StatusOr<LostRequest> DecodeLostRequest(std::string_view bytes);
std::string EncodeLostAnswer(const LostAnswer& answer);
StatusOr<LostAnswer> DecodeLostAnswer(std::string_view bytes);

std::string EncodeSnapshotOpen(const raft::SnapshotOpen& open);
StatusOr<raft::SnapshotOpen> DecodeSnapshotOpen(std::string_view body);
std::string EncodeOffsets(const std::vector<std::uint64_t>& offsets);
StatusOr<std::vector<std::uint64_t>> DecodeOffsets(std::string_view body);

}  // namespace flotilla::wire_v1
