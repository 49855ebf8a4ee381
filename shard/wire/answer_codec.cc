// Responses to forwarded requests: see shard/wire/forward_codec.h.

#include <memory>
#include <utility>

#include "flotilla/internal/forwarding.pb.h"
#include "kv/format/txn_rows.h"
#include "kv/txn/locks.h"
#include "kv/types/limits.h"
#include "shard/wire/codec_parts.h"
#include "shard/wire/forward_codec.h"
#include "shard/wire/framed_message.h"

namespace flotilla {
namespace {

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
        result = ReadWriteResult(in.write());
        return true;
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
  static kv::WriteResult ReadWriteResult(const ResponseMessage::Write& in) {
    kv::WriteResult result{.timestamp = Timestamp(in.timestamp()), .affected = in.affected()};
    if (in.repeated()) result.outcome = kv::WriteOutcome::kRepeated;
    if (!in.conflict_key().empty()) {
      result.obstacle =
          std::make_shared<const kv::Obstacle>(kv::Obstacle{.key = in.conflict_key()});
    }
    return result;
  }
  template <class Row>
  bool ReadValue(const ResponseMessage::Value& in, Row& row) const {
    row.version = Timestamp(in.version());
    row.expires_at_ms = in.expires_at_ms();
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
