#include "shard/wire/forward_codec.h"

#include <algorithm>
#include <utility>

#include "flotilla/internal/forwarding.pb.h"
#include "kv/types/limits.h"
#include "shard/wire/codec_parts.h"
#include "shard/wire/framed_message.h"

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
        out.call = WriteCall{.command = Bytes(body.owner(), command)};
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
      case RequestMessage::kHistory:
        return Read(in.history(), out.call.emplace<HistoryCall>());
      case RequestMessage::CALL_NOT_SET:
        break;
    }
    return false;
  }

 private:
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
           ReadEnum(in.wait_policy(), LockPatience::kWait, LockPatience::kSkipLocked,
                    lock.patience);
  }
};

class RequestBatchWriter {
 public:
  // The request must stay valid until Finish().
  void Add(std::uint64_t id, const GatewayRequest& request, MonoTime now) {
    RequestMessage& out = *batch_.get().add_requests();
    out.set_id(id);
    out.set_timeout_ms(TimeoutMs(request.deadline - now));
    out.set_response_bytes_max(request.answer_bytes_max);
    std::visit(CallWriter{out, frame_, request.read_by}, request.call);
  }

  std::string Finish(GroupId group) {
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

}  // namespace

std::string EncodeForwardedRequests(GroupId group, const std::vector<Ticket>& tickets,
                                    MonoTime now) {
  RequestBatchWriter writer;
  for (std::size_t i = 0; i < tickets.size(); ++i) writer.Add(i, tickets[i].request(), now);
  return writer.Finish(group);
}

std::string EncodeForwardedRequests(const ForwardedRequests& forwarded, MonoTime now) {
  RequestBatchWriter writer;
  for (const GatewayRequest& request : forwarded.requests) writer.Add(request.id, request, now);
  return writer.Finish(forwarded.group);
}

StatusOr<ForwardedRequests> DecodeForwardedRequests(const Bytes& body, MonoTime now) {
  FrameReader frame;
  const auto read = [&](const RequestMessage& in, GatewayRequest& request) {
    request.id = in.id();
    request.deadline =
        now + std::chrono::milliseconds(std::min(in.timeout_ms(), kPeerTimeoutMsMax));
    request.answer_bytes_max = std::min<std::uint64_t>(in.response_bytes_max(), kv::kBatchBytesMax);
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

}  // namespace flotilla
