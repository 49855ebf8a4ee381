#include "shard/wire/forward_codec.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "flotilla/internal/forwarding.pb.h"
#include "kv/format/txn_rows.h"
#include "kv/txn/locks.h"
#include "kv/types/limits.h"
#include "shard/wire/changes_codec.h"
#include "shard/wire/codec_parts.h"
#include "shard/wire/export_codec.h"
#include "shard/wire/framed_message.h"
#include "shard/wire/leased_keys_codec.h"
#include "shard/wire/metadata_codec.h"

namespace flotilla {
namespace {

using RequestMessage = internal::ForwardedRequest;

constexpr std::uint8_t kForwardFormat = 4;

struct CallWriter {
  RequestMessage& out;
  FrameWriter& frame;
  ReadBy read_by;

  void operator()(const WriteCall& call) const {
    out.set_command_bytes(frame.AddPayload(call.command.view()));
    if (!call.is_delegated()) return;
    RequestMessage::Delegation& delegation = *out.mutable_delegation();
    delegation.set_resent(call.guards->resent);
    for (const LeaseId lease : call.guards->leases) delegation.add_lease_ids(lease.value());
  }
  void operator()(const GetCall& call) const {
    RequestMessage::Get& get = *out.mutable_get();
    WriteRead(call.keyspace, call.consistency, call.as_of, *get.mutable_read());
    get.set_key(call.key);
    if (call.reader.txn) ToMessage(call.reader, *get.mutable_reader());
  }
  void operator()(const BatchGetCall& call) const {
    RequestMessage::BatchGet& get = *out.mutable_batch_get();
    WriteRead(call.keyspace, call.consistency, call.as_of, *get.mutable_read());
    for (const std::string& key : call.keys) get.add_keys(key);
    if (call.lock) WriteLock(*call.lock, *get.mutable_lock());
    if (call.reader.txn) ToMessage(call.reader, *get.mutable_reader());
  }
  void operator()(const ScanCall& call) const {
    const kv::ScanRequest& request = call.request;
    RequestMessage::Scan& scan = *out.mutable_scan();
    WriteRead(request.keyspace, call.consistency, request.as_of, *scan.mutable_read());
    WriteRange(request, *scan.mutable_range());
    scan.set_limit(request.limit);
    scan.set_reverse(request.reverse);
    scan.set_keys_only(request.keys_only);
    scan.set_throttled(request.paced);
    if (call.lock) WriteLock(*call.lock, *scan.mutable_lock());
    if (call.reader.txn) ToMessage(call.reader, *scan.mutable_reader());
  }
  void operator()(const AggregateCall& call) const {
    const kv::AggregateRequest& request = call.request;
    RequestMessage::Aggregate& aggregate = *out.mutable_aggregate();
    WriteRead(request.keyspace, call.consistency, request.as_of, *aggregate.mutable_read());
    WriteRange(request, *aggregate.mutable_range());
    aggregate.set_filter(static_cast<RequestMessage::Aggregate::Filter>(request.filter));
    aggregate.set_filter_value(request.filter_value);
    aggregate.set_sum(request.sum);
    aggregate.set_count_only(request.count_only);
    aggregate.set_resume(request.resume);
  }
  void operator()(const TxnRecordCall& call) const {
    out.mutable_txn_record()->set_key(call.anchor);
    out.mutable_txn_record()->set_txn_id(call.txn.value());
  }
  void operator()(const UnlockCall& call) const {
    out.mutable_unlock()->set_key(call.key);
    out.mutable_unlock()->set_txn_id(call.txn.value());
  }
  void operator()(const ExportCall& call) const {
    ToMessage(call.request, *out.mutable_export_span());
  }
  void operator()(const ChangesCall& call) const {
    ToMessage(call.request, *out.mutable_changes_span());
  }
  void operator()(const LeasedKeysCall& call) const {
    ToMessage(call.request, *out.mutable_leased_keys_span());
  }
  void operator()(const SnapshotIndexCall& call) const {
    out.set_snapshot_index_at(call.as_of.value());
  }
  void operator()(const HistoryCall& call) const {
    const kv::HistoryRequest& request = call.request;
    RequestMessage::History& history = *out.mutable_history();
    WriteRead(request.keyspace, call.consistency, request.before, *history.mutable_read());
    history.set_key(request.key);
    history.set_limit(request.limit);
  }

 private:
  void WriteRead(kv::KeyspaceId keyspace, kv::Consistency consistency, Timestamp timestamp,
                 RequestMessage::Read& read) const {
    read.set_keyspace_id(keyspace.value());
    read.set_consistency(static_cast<RequestMessage::Consistency>(consistency));
    read.set_timestamp(timestamp.value());
    read.set_confirmed(read_by == ReadBy::kConfirmed);
  }
  template <class Request>
  static void WriteRange(const Request& request, RequestMessage::Range& range) {
    range.set_start(request.start);
    range.set_end(request.end);
    range.set_first_slot(request.first_slot);
    range.set_past_last_slot(request.past_last_slot);
  }
  static void WriteLock(const LockRequest& request, RequestMessage::Lock& lock) {
    ToMessage(request.owner, *lock.mutable_owner());
    lock.set_strength(static_cast<RequestMessage::Lock::Strength>(request.strength));
    lock.set_wait_policy(static_cast<RequestMessage::Lock::WaitPolicy>(request.patience));
    lock.set_timeout_ms(static_cast<std::uint64_t>(
        std::chrono::ceil<std::chrono::milliseconds>(request.within).count()));
    lock.set_keys_only(request.keys_only);
    lock.set_early(request.early);
  }
};

// Its methods return false for malformed input.
struct CallReader {
  const Bytes& body;
  FrameReader& frame;
  GatewayRequest& out;

  bool Read(const RequestMessage& in) const {
    switch (in.call_case()) {
      case RequestMessage::kCommandBytes: {
        std::string_view command;
        if (!frame.TakePayload(in.command_bytes(), command)) return false;
        out.call = WriteCall{.command = Bytes(body.owner(), command), .guards = GuardsOf(in)};
        return true;
      }
      case RequestMessage::kGet:
        return Read(in.get(), out.call.emplace<GetCall>());
      case RequestMessage::kBatchGet:
        return Read(in.batch_get(), out.call.emplace<BatchGetCall>());
      case RequestMessage::kScan:
        return Read(in.scan(), out.call.emplace<ScanCall>());
      case RequestMessage::kAggregate:
        return Read(in.aggregate(), out.call.emplace<AggregateCall>());
      case RequestMessage::kTxnRecord:
        out.call = TxnRecordCall{.anchor = in.txn_record().key(),
                                 .txn = kv::TxnId(in.txn_record().txn_id())};
        return true;
      case RequestMessage::kUnlock:
        out.call = UnlockCall{.key = in.unlock().key(), .txn = kv::TxnId(in.unlock().txn_id())};
        return true;
      case RequestMessage::kExportSpan:
        out.call = ExportCall{.request = FromMessage(in.export_span())};
        return in.export_span().as_of() != 0 && in.export_span().start() < in.export_span().end();
      case RequestMessage::kChangesSpan:
        return FromMessage(in.changes_span(), out.call.emplace<ChangesCall>().request);
      case RequestMessage::kLeasedKeysSpan:
        return FromMessage(in.leased_keys_span(), out.call.emplace<LeasedKeysCall>().request);
      case RequestMessage::kSnapshotIndexAt:
        out.call = SnapshotIndexCall{Timestamp(in.snapshot_index_at())};
        return in.snapshot_index_at() != 0;
      case RequestMessage::kHistory:
        return Read(in.history(), out.call.emplace<HistoryCall>());
      case RequestMessage::CALL_NOT_SET:
        break;
    }
    return false;
  }

 private:
  static std::shared_ptr<const WriteGuards> GuardsOf(const RequestMessage& in) {
    if (!in.has_delegation()) return nullptr;
    WriteGuards guards;
    for (const std::uint64_t lease : in.delegation().lease_ids()) guards.leases.emplace_back(lease);
    return ForDelegation(&guards, in.delegation().resent());
  }
  bool Read(const RequestMessage::Get& in, GetCall& call) const {
    call.key = in.key();
    if (in.has_reader()) call.reader = FromMessage(in.reader());
    return ReadRead(in.read(), call.keyspace, call.consistency, call.as_of);
  }
  bool Read(const RequestMessage::BatchGet& in, BatchGetCall& call) const {
    if (std::cmp_greater(in.keys_size(), kv::kBatchOpsMax)) return false;
    call.keys.assign(in.keys().begin(), in.keys().end());
    call.reader = FromMessage(in.reader());
    return ReadRead(in.read(), call.keyspace, call.consistency, call.as_of) &&
           (!in.has_lock() || ReadLock(in.lock(), call.lock.emplace()));
  }
  bool Read(const RequestMessage::Scan& in, ScanCall& call) const {
    kv::ScanRequest& request = call.request;
    request.limit = in.limit();
    request.reverse = in.reverse();
    request.keys_only = in.keys_only();
    request.paced = in.throttled();
    call.reader = FromMessage(in.reader());
    return request.limit <= kv::kScanRowsMax && ReadRange(in.range(), request) &&
           ReadRead(in.read(), request.keyspace, call.consistency, request.as_of) &&
           (!in.has_lock() || ReadLock(in.lock(), call.lock.emplace()));
  }
  bool Read(const RequestMessage::Aggregate& in, AggregateCall& call) const {
    kv::AggregateRequest& request = call.request;
    request.filter_value = in.filter_value();
    request.sum = in.sum();
    request.count_only = in.count_only();
    request.resume = in.resume();
    return ReadEnum(in.filter(), kv::ValueFilter::kAll, kv::ValueFilter::kBeginsWith,
                    request.filter) &&
           ReadRange(in.range(), request) &&
           ReadRead(in.read(), request.keyspace, call.consistency, request.as_of);
  }
  bool Read(const RequestMessage::History& in, HistoryCall& call) const {
    kv::HistoryRequest& request = call.request;
    request.key = in.key();
    request.limit = in.limit();
    return request.limit <= kv::kHistoryVersionsMax &&
           ReadRead(in.read(), request.keyspace, call.consistency, request.before);
  }
  bool ReadRead(const RequestMessage::Read& in, kv::KeyspaceId& keyspace,
                kv::Consistency& consistency, Timestamp& timestamp) const {
    keyspace = kv::KeyspaceId(in.keyspace_id());
    timestamp = Timestamp(in.timestamp());
    if (in.confirmed()) out.read_by = ReadBy::kConfirmed;
    return ReadEnum(in.consistency(), kv::Consistency::kLinearizable, kv::Consistency::kProvisional,
                    consistency);
  }
  template <class Request>
  static bool ReadRange(const RequestMessage::Range& in, Request& request) {
    request.start = in.start();
    request.end = in.end();
    request.first_slot = in.first_slot();
    request.past_last_slot = in.past_last_slot();
    return request.first_slot <= kv::kSlots && request.past_last_slot <= kv::kSlots;
  }
  static bool ReadLock(const RequestMessage::Lock& in, LockRequest& lock) {
    if (in.timeout_ms() > kPeerTimeoutMsMax) return false;
    lock.owner = FromMessage(in.owner());
    lock.within = std::chrono::milliseconds(in.timeout_ms());
    lock.keys_only = in.keys_only();
    lock.early = in.early();
    return ReadEnum(in.strength(), LockStrength::kShare, LockStrength::kUpdate, lock.strength) &&
           ReadEnum(in.wait_policy(), LockPatience::kWait, LockPatience::kWaitForIntents,
                    lock.patience);
  }
};

class RequestBatchWriter {
 public:
  // The request must stay valid until Finish().
  void Add(std::uint64_t id, const GatewayRequest& request, MonoTime now, bool resent = false) {
    RequestMessage& out = *batch_.get().add_requests();
    out.set_id(id);
    out.set_timeout_ms(TimeoutMs(request.deadline - now));
    out.set_response_bytes_max(request.answer_bytes_max);
    out.set_expects_large(request.expects_large);
    std::visit(CallWriter{out, frame_, request.read_by}, request.call);
    if (resent && out.has_delegation()) out.mutable_delegation()->set_resent(true);
  }

  std::string Finish(GroupId group, raft::Term sender_term) {
    batch_.get().set_sender_term(sender_term.value());
    std::string body(1, static_cast<char>(kForwardFormat));
    AppendVarint(body, group.value());
    AppendVarint(body, static_cast<std::uint64_t>(batch_.get().requests_size()));
    frame_.AppendTo(body, batch_.get());
    return body;
  }

 private:
  ArenaMessage<internal::ForwardedRequestBatch> batch_;
  FrameWriter frame_;
};

// Reads the fields that all formats start with.
bool ReadForwardHeader(Reader& reader, std::uint8_t& format, GroupId& group, std::uint64_t& count) {
  return reader.Byte(format) && reader.Varint(group) && reader.Varint(count) &&
         count <= kForwardedMax && count <= reader.rest().size();
}

using ResponseMessage = internal::ForwardedResponse;

struct ResultWriter {
  ResponseMessage& out;
  FrameWriter& frame;
  bool tried_before;

  void operator()(std::monostate) const { out.mutable_done(); }
  void operator()(const kv::WriteResult& result) const {
    ResponseMessage::Write& write = *out.mutable_write();
    write.set_timestamp(result.timestamp.value());
    write.set_affected(result.affected);
    if (result.obstacle) write.set_conflict_key(result.obstacle->key);
    write.set_repeated(result.outcome == kv::WriteOutcome::kRepeated);
    write.set_tried_before(tried_before);
    write.set_failed_predicates(result.failed_op);
    if (result.reads == nullptr) return;
    for (const kv::GetResult& read : *result.reads) WriteGet(read, *write.add_reads());
  }
  void operator()(const kv::GetResult& result) const { WriteGet(result, *out.mutable_get()); }
  void operator()(const std::vector<kv::GetResult>& results) const {
    ResponseMessage::BatchGet& get = *out.mutable_batch_get();
    for (const kv::GetResult& result : results) WriteGet(result, *get.add_results());
  }
  void operator()(const kv::ScanPage& page) const {
    ResponseMessage::Scan& scan = *out.mutable_scan();
    for (const kv::ScanRow& row : page.rows) {
      ResponseMessage::Scan::Row& added = *scan.add_rows();
      added.set_key(row.key);
      WriteValue(row, *added.mutable_value());
    }
    scan.set_more(page.more);
    scan.set_resume_key(page.resume_key);
    for (const kv::LockedRange& range : page.locked) {
      ResponseMessage::Scan::LockedRange& added = *scan.add_locked();
      added.set_start(range.start);
      added.set_end(range.end);
      added.set_timestamp(range.as_of.value());
    }
  }
  void operator()(const kv::AggregatePage& page) const {
    ResponseMessage::Aggregate& aggregate = *out.mutable_aggregate();
    aggregate.set_keys(page.keys);
    aggregate.set_bytes(page.bytes);
    aggregate.set_sum(page.sum);
    aggregate.set_not_integers(page.not_integers);
    aggregate.set_more(page.more);
    aggregate.set_resume(page.resume);
  }
  void operator()(const TxnRecordResult& result) const {
    out.mutable_txn_record()->set_record(result.record ? kv::EncodeTxnRecord(*result.record) : "");
  }
  void operator()(const kv::ExportPage& page) const {
    ToMessage(page, *out.mutable_exported_page());
    frame.AddPayload(page.block);
  }
  void operator()(const kv::ChangesPage& page) const {
    ToMessage(page, *out.mutable_changed_page());
  }
  void operator()(const kv::LeasedKeysPage& page) const {
    ToMessage(page, *out.mutable_leased_keys_page());
  }
  void operator()(const SnapshotIndex& result) const { out.set_snapshot_index(result.index); }
  void operator()(const kv::HistoryPage& page) const {
    ResponseMessage::History& history = *out.mutable_history();
    for (const kv::HistoryVersion& version : page.versions) {
      ResponseMessage::History::Version& added = *history.add_versions();
      WriteChange(version, *added.mutable_change());
      added.set_value_bytes(frame.AddPayload(version.value));
      added.set_expires_at_ms(version.expires_at_ms);
      if (version.superseded) WriteChange(*version.superseded, *added.mutable_superseded_by());
    }
    history.set_more(page.more);
    history.set_complete_since(page.complete_since.value());
  }

 private:
  void WriteGet(const kv::GetResult& result, ResponseMessage::Get& get) const {
    if (result.found) WriteValue(result, *get.mutable_value());
    get.set_skipped(result.skipped);
    get.set_proposed(result.proposed);
  }
  template <class Row>
  void WriteValue(const Row& row, ResponseMessage::Value& value) const {
    value.set_value_bytes(frame.AddPayload(row.value));
    value.set_version(row.version.value());
    value.set_expires_at_ms(row.expires_at_ms);
    if (!row.metadata.empty()) WriteKeyMetadata(row.metadata, *value.mutable_metadata());
  }
  template <class Version>
  static void WriteChange(const Version& version, ResponseMessage::History::Change& change) {
    change.set_timestamp(version.timestamp.value());
    change.set_kind(static_cast<ResponseMessage::History::Kind>(version.kind));
    change.set_txn_id(version.transaction.value());
  }
};

// Returns false for malformed input.
struct ResultReader {
  FrameReader& frame;

  bool operator()(const ResponseMessage& in, GatewayAnswer& answer) const {
    answer.id = in.id();
    answer.origin.group = GroupId(in.group_id());
    answer.origin.node = NodeId(in.node_id());
    answer.origin.timestamp = Timestamp(in.timestamp());
    auto& result = answer.result;
    switch (in.result_case()) {
      case ResponseMessage::kError:
        return FromMessage(in.error(), answer.status);
      case ResponseMessage::kDone:
        return true;
      case ResponseMessage::kWrite:
        answer.tried_before = in.write().tried_before();
        return ReadWriteResult(in.write(), result.emplace<kv::WriteResult>());
      case ResponseMessage::kGet:
        return (*this)(in.get(), result.emplace<kv::GetResult>());
      case ResponseMessage::kBatchGet:
        return ReadRepeated(in.batch_get().results(), kv::kBatchOpsMax,
                            result.emplace<std::vector<kv::GetResult>>(), *this);
      case ResponseMessage::kScan:
        return (*this)(in.scan(), result.emplace<kv::ScanPage>());
      case ResponseMessage::kAggregate:
        result = kv::AggregatePage{.keys = in.aggregate().keys(),
                                   .bytes = in.aggregate().bytes(),
                                   .sum = in.aggregate().sum(),
                                   .not_integers = in.aggregate().not_integers(),
                                   .more = in.aggregate().more(),
                                   .resume = in.aggregate().resume()};
        return true;
      case ResponseMessage::kTxnRecord: {
        const std::string& encoded = in.txn_record().record();
        auto& record = result.emplace<TxnRecordResult>().record;
        return encoded.empty() || kv::DecodeTxnRecord(encoded, record.emplace());
      }
      case ResponseMessage::kExportedPage: {
        kv::ExportPage& page = result.emplace<kv::ExportPage>(FromMessage(in.exported_page()));
        return frame.TakePayload(in.exported_page().block_bytes(), page.block);
      }
      case ResponseMessage::kChangedPage:
        return FromMessage(in.changed_page(), result.emplace<kv::ChangesPage>());
      case ResponseMessage::kLeasedKeysPage:
        result = FromMessage(in.leased_keys_page());
        return true;
      case ResponseMessage::kSnapshotIndex:
        result = SnapshotIndex{in.snapshot_index()};
        return true;
      case ResponseMessage::kHistory: {
        kv::HistoryPage& page = result.emplace<kv::HistoryPage>();
        page.more = in.history().more();
        page.complete_since = Timestamp(in.history().complete_since());
        return ReadRepeated(in.history().versions(), kv::kHistoryVersionsMax, page.versions, *this);
      }
      case ResponseMessage::RESULT_NOT_SET:
        break;
    }
    return false;
  }
  bool operator()(const ResponseMessage::Get& in, kv::GetResult& result) const {
    result.found = in.has_value();
    result.skipped = in.skipped();
    result.proposed = in.proposed();
    return ReadValue(in.value(), result);
  }
  bool operator()(const ResponseMessage::Scan& in, kv::ScanPage& page) const {
    page.more = in.more();
    page.resume_key = in.resume_key();
    return ReadRepeated(in.rows(), kv::kScanRowsMax, page.rows, *this) &&
           ReadRepeated(in.locked(), kv::kScanRowsMax, page.locked, *this);
  }
  bool operator()(const ResponseMessage::Scan::Row& in, kv::ScanRow& row) const {
    row.key = in.key();
    return ReadValue(in.value(), row);
  }
  bool operator()(const ResponseMessage::Scan::LockedRange& in, kv::LockedRange& range) const {
    range = {.start = in.start(), .end = in.end(), .as_of = Timestamp(in.timestamp())};
    return true;
  }
  bool operator()(const ResponseMessage::History::Version& in, kv::HistoryVersion& version) const {
    version.expires_at_ms = in.expires_at_ms();
    return ReadChange(in.change(), version) && frame.TakePayload(in.value_bytes(), version.value) &&
           (!in.has_superseded_by() ||
            ReadChange(in.superseded_by(), version.superseded.emplace()));
  }

 private:
  bool ReadWriteResult(const ResponseMessage::Write& in, kv::WriteResult& result) const {
    result = {.timestamp = Timestamp(in.timestamp()),
              .affected = in.affected(),
              .failed_op = in.failed_predicates()};
    if (in.repeated()) result.outcome = kv::WriteOutcome::kRepeated;
    if (!in.conflict_key().empty()) {
      result.obstacle =
          std::make_shared<const kv::Obstacle>(kv::Obstacle{.key = in.conflict_key()});
    }
    if (in.reads().empty()) return true;
    const auto reads = std::make_shared<std::vector<kv::GetResult>>();
    result.reads = reads;
    return ReadRepeated(in.reads(), kv::kBatchOpsMax, *reads, *this);
  }
  template <class Row>
  bool ReadValue(const ResponseMessage::Value& in, Row& row) const {
    row.version = Timestamp(in.version());
    row.expires_at_ms = in.expires_at_ms();
    row.metadata = ReadKeyMetadata(in.metadata());
    return frame.TakePayload(in.value_bytes(), row.value);
  }
  template <class Version>
  static bool ReadChange(const ResponseMessage::History::Change& in, Version& version) {
    version.timestamp = Timestamp(in.timestamp());
    version.transaction = kv::TxnId(in.txn_id());
    return ReadEnum(in.kind(), kv::VersionKind::kUnknown, kv::VersionKind::kExpired, version.kind);
  }
};

}  // namespace

std::string EncodeForwardedRequests(GroupId group, const std::vector<Ticket>& tickets, MonoTime now,
                                    raft::Term sender_term) {
  RequestBatchWriter writer;
  for (std::size_t id = 0; const Ticket& ticket : tickets) {
    writer.Add(id++, ticket.request(), now, ticket.batch->LostWrite(ticket.slot));
  }
  return writer.Finish(group, sender_term);
}

std::string EncodeForwardedRequests(const ForwardedRequests& forwarded, MonoTime now) {
  RequestBatchWriter writer;
  for (const GatewayRequest& request : forwarded.requests) writer.Add(request.id, request, now);
  return writer.Finish(forwarded.group, forwarded.sender_term);
}

StatusOr<ForwardedRequests> DecodeForwardedRequests(const Bytes& body, MonoTime now) {
  FrameReader frame;
  const auto read = [&](const RequestMessage& in, GatewayRequest& request) {
    request.id = in.id();
    request.deadline =
        now + std::chrono::milliseconds(std::min(in.timeout_ms(), kPeerTimeoutMsMax));
    request.answer_bytes_max = std::min<std::uint64_t>(in.response_bytes_max(), kv::kBatchBytesMax);
    request.expects_large = in.expects_large();
    return CallReader{body, frame, request}.Read(in);
  };
  Reader reader(body.view());
  std::uint8_t format = 0;
  std::uint64_t count = 0;
  ArenaMessage<internal::ForwardedRequestBatch> batch;
  ForwardedRequests forwarded;
  if (!ReadForwardHeader(reader, format, forwarded.group, count) || format != kForwardFormat ||
      !frame.Parse(reader.rest(), batch.get()) ||
      !ReadRepeated(batch.get().requests(), count, forwarded.requests, read) ||
      forwarded.requests.size() != count || !frame.done()) {
    return Malformed();
  }
  forwarded.sender_term = raft::Term(batch.get().sender_term());
  return forwarded;
}

std::size_t CountOfOtherFormat(std::string_view body) {
  Reader reader(body);
  std::uint8_t format = 0;
  GroupId group;
  std::uint64_t count = 0;
  const bool other =
      ReadForwardHeader(reader, format, group, count) && format != 0 && format != kForwardFormat;
  return other ? count : 0;
}

std::string EncodeForwardedAnswers(const std::vector<GatewayAnswer>& answers) {
  ArenaMessage<internal::ForwardedResponseBatch> batch;
  FrameWriter frame;
  for (const GatewayAnswer& answer : answers) {
    ResponseMessage& out = *batch.get().add_responses();
    out.set_id(answer.id);
    out.set_group_id(answer.origin.group.value());
    out.set_node_id(answer.origin.node.value());
    out.set_timestamp(answer.origin.timestamp.value());
    if (answer.status.ok()) {
      std::visit(ResultWriter{out, frame, answer.tried_before}, answer.result);
    } else {
      ToMessage(answer.status, *out.mutable_error());
    }
  }
  std::string body;
  frame.AppendTo(body, batch.get());
  return body;
}

StatusOr<std::vector<GatewayAnswer>> DecodeForwardedAnswers(std::string_view body) {
  ArenaMessage<internal::ForwardedResponseBatch> batch;
  FrameReader frame;
  std::vector<GatewayAnswer> answers;
  if (!frame.Parse(body, batch.get()) ||
      !ReadRepeated(batch.get().responses(), kForwardedMax, answers, ResultReader{frame}) ||
      !frame.done()) {
    return Malformed();
  }
  return answers;
}

}  // namespace flotilla
