#include "server/etcd/api/range.h"

#include <algorithm>
#include <compare>
#include <utility>

#include "base/planted.h"

namespace flotilla::etcd {
namespace {

using mvccpb::KeyValue;

// A response of unknown size with at most this many keys is expected to have one page.
constexpr std::int64_t kOnePageRowsMax = 1000;

std::size_t MemoryOf(const KeyValue& one) {
  return 2 * sizeof(KeyValue) + one.key().size() + one.value().size();
}

// Reads the next rows once the node has memory for them. The first page of a response is read at
// once, because most are small; if it finds no room, it is dropped for the time of the wait.
Task<Status> NextWithinMemory(const Snapshot* snapshot, Snapshot::Cursor* cursor, bool keys_only,
                              std::int64_t wanted, bool is_large, std::vector<kv::ScanRow>* page) {
  const Context& context = snapshot->context();
  std::size_t bytes = kv::kScanBytesMax;
  bool is_only_page = (*cursor)->is_key() || wanted <= kOnePageRowsMax;
  if (!is_large) {
    const Snapshot::Cursor start = *cursor;
    auto rows = co_await snapshot->TryNext(cursor, keys_only, wanted);
    if (ReasonOf(rows.status()) != Reason::kBatchTooLarge) {
      CO_RETURN_IF_ERROR(rows.status());
      bytes = 0;
      for (const kv::ScanRow& row : *rows) bytes += sizeof(row) + row.key.size() + row.value.size();
      is_only_page = !*cursor || std::ssize(*rows) >= wanted;
      CO_ASSIGN_OR_RETURN(const bool reserved, context.TryReserve(bytes, is_only_page));
      if (reserved) {
        *page = *std::move(rows);
        co_return absl::OkStatus();
      }
    }
    *cursor = start;
  }
  CO_RETURN_IF_ERROR(co_await context.AwaitRoom(bytes, is_only_page));
  CO_ASSIGN_OR_RETURN(*page, co_await snapshot->Next(cursor, keys_only, wanted));
  co_return absl::OkStatus();
}

bool HasFilter(const pb::RangeRequest& request) {
  return (request.min_mod_revision() | request.max_mod_revision() | request.min_create_revision() |
          request.max_create_revision()) != 0;
}

bool PassesFilter(const pb::RangeRequest& request, const KeyValue& one) {
  const auto within = [](std::int64_t revision, std::int64_t min, std::int64_t max) {
    return revision >= min && (max == 0 || revision <= max);
  };
  return within(one.mod_revision(), request.min_mod_revision(), request.max_mod_revision()) &&
         within(one.create_revision(), request.min_create_revision(),
                request.max_create_revision());
}

std::strong_ordering SortOrderOf(pb::RangeRequest::SortTarget target, const KeyValue& a,
                                 const KeyValue& b) {
  switch (target) {
    case pb::RangeRequest::VERSION:
      return a.version() <=> b.version();
    case pb::RangeRequest::CREATE:
      return a.create_revision() <=> b.create_revision();
    case pb::RangeRequest::MOD:
      return a.mod_revision() <=> b.mod_revision();
    case pb::RangeRequest::VALUE:
      return a.value() <=> b.value();
    default:
      return a.key() <=> b.key();
  }
}

// Collects the keys of a response from the rows of its range, which come in key order.
class RangeBuilder {
 public:
  RangeBuilder(Context* context, const pb::RangeRequest* request, pb::RangeResponse* response)
      : context_(*context),
        request_(*request),
        response_(*response),
        limit_(request->limit() > 0 ? std::min<std::int64_t>(request->limit(), INT32_MAX)
                                    : INT32_MAX) {}

  bool in_key_order() const {
    return request_.sort_target() == pb::RangeRequest::KEY &&
           request_.sort_order() != pb::RangeRequest::DESCEND;
  }
  // How many more rows can matter. Given a target but no order, etcd sorts only the first keys.
  std::int64_t wanted() const {
    if (HasFilter(request_)) return in_key_order() && response_.more() ? 0 : INT32_MAX;
    if (!in_key_order() && request_.sort_order() != pb::RangeRequest::NONE) return INT32_MAX;
    return limit_ + 1 - response_.count();
  }

  void Add(std::vector<kv::ScanRow> rows) {
    for (kv::ScanRow& row : rows) {
      const bool matters = wanted() > 0;
      response_.set_count(response_.count() + 1);
      if (!matters) continue;
      KeyValue& added = *response_.add_kvs();
      ToKeyValue(std::move(row), context_.keyspace, added);
      context_.response_bytes += MemoryOf(added);
      if (!PassesFilter(request_, added)) DropLast();
    }
    if (returned() > (in_key_order() ? limit_ : 2 * limit_)) SortAndTrim();
  }

  void SortAndTrim() {
    auto& all = *response_.mutable_kvs();
    if (!in_key_order()) {
      std::sort(all.pointer_begin(), all.pointer_end(),
                [this](const KeyValue* a, const KeyValue* b) {
                  const std::strong_ordering order = SortOrderOf(request_.sort_target(), *a, *b);
                  if (std::is_eq(order)) return a->key() < b->key();
                  return std::is_gt(order) == (request_.sort_order() == pb::RangeRequest::DESCEND);
                });
    }
    for (; delivered_ + all.size() > limit_; DropLast()) response_.set_more(true);
  }

  // The number of keys that the client gets, and the last of them.
  std::int64_t returned() const { return delivered_ + response_.kvs_size(); }
  const std::string& last_key() const {
    return response_.kvs().empty() ? last_delivered_ : response_.kvs().rbegin()->key();
  }
  // Passes on the keys that it has, which must be some.
  Task<Status> Deliver(Delivery delivery) {
    if (delivery == Delivery::kWhole || !in_key_order()) co_return absl::OkStatus();
    // The request for the next page leaves at the end of this turn.
    const bool go_on = co_await SleepFor(Duration(0));
    if (!go_on) co_return ErrorOf(Failure::kStopped);
    last_delivered_ = last_key();
    pb::RangeStreamResponse chunk;
    pb::RangeResponse& part = *chunk.mutable_range_response();
    pb::DeleteRangeResponse deleted;
    const bool is_deletion = delivery == Delivery::kDeletedParts;
    auto& kvs = is_deletion ? *deleted.mutable_prev_kvs() : *part.mutable_kvs();
    kvs.Swap(response_.mutable_kvs());
    if (delivery == Delivery::kStream) {
      context_.BeginSending();
      CO_RETURN_IF_ERROR(co_await context_.call->Send(&chunk));
      context_.ReleaseResponses();
      CO_RETURN_IF_ERROR(co_await context_.AwaitPermit());
      CO_RETURN_IF_ERROR(context_.Check(auth::Permission::kRead, Span::Of(request_)));
    } else if (is_deletion ? !context_.call->Prepend(deleted) : !context_.call->Prepend(part)) {
      kvs.Swap(response_.mutable_kvs());
    }
    delivered_ += kvs.size();
    co_return absl::OkStatus();
  }

 private:
  void DropLast() {
    const std::unique_ptr<KeyValue> last(response_.mutable_kvs()->ReleaseLast());
    context_.response_bytes -= MemoryOf(*last);
  }

  Context& context_;
  const pb::RangeRequest& request_;
  pb::RangeResponse& response_;
  const std::int64_t limit_;
  std::int64_t delivered_ = 0;
  std::string last_delivered_;
};

// Adds the keys of `rest` to the count, which covers the whole range whatever the limit.
Task<Status> CountRest(const Snapshot* snapshot, const pb::RangeRequest* request, Span rest,
                       const RangeBuilder* builder, pb::RangeResponse* response) {
  const bool paged = response->more() && builder->in_key_order() && !HasFilter(*request) &&
                     !snapshot->has_writes() && !snapshot->context().stale_since;
  auto& counts = snapshot->context().shared->remaining_counts;
  const kv::KeyspaceId keyspace =
      Planted(Plant::kCountsCrossKeyspaces) ? kv::KeyspaceId() : snapshot->context().keyspace.id;
  const auto known =
      paged ? counts.Take({snapshot->at(), keyspace, request->key(), rest.end}) : std::nullopt;
  if (known) {
    response->set_count(*known);
  } else {
    CO_ASSIGN_OR_RETURN(const std::int64_t count, co_await snapshot->Count(rest));
    response->set_count(response->count() + count);
  }
  if (!paged || snapshot->context().stale_since) co_return absl::OkStatus();
  counts.Add({snapshot->at(), keyspace, builder->last_key() + '\0', rest.end},
             response->count() - builder->returned());
  co_return absl::OkStatus();
}

}  // namespace

Task<Status> ReadRange(const Snapshot* snapshot, const pb::RangeRequest* request,
                       pb::RangeResponse* response, Delivery delivery) {
  RangeBuilder builder(&snapshot->context(), request, response);
  const bool keys_only = request->keys_only() && request->sort_target() != pb::RangeRequest::VALUE;
  Snapshot::Cursor cursor = Span::Of(*request);
  snapshot->PrepareShards(*cursor);
  while (cursor && !request->count_only() && builder.wanted() > 0) {
    std::vector<kv::ScanRow> rows;
    const bool is_large = snapshot->context().call->has_reservation();
    Task<Status> read =
        NextWithinMemory(snapshot, &cursor, keys_only, builder.wanted(), is_large, &rows);
    if (delivery == Delivery::kParts && !response->kvs().empty()) {
      std::vector<Task<Status>> both;
      both.push_back(builder.Deliver(delivery));
      both.push_back(std::move(read));
      CO_RETURN_IF_ERROR(co_await RunConcurrently(std::move(both), 2));
    } else {
      // A stream returns the memory of its chunk before it reads on.
      if (!response->kvs().empty()) CO_RETURN_IF_ERROR(co_await builder.Deliver(delivery));
      CO_RETURN_IF_ERROR(co_await std::move(read));
    }
    builder.Add(std::move(rows));
  }
  builder.SortAndTrim();
  if (request->keys_only()) {
    for (KeyValue& one : *response->mutable_kvs()) one.clear_value();
  }
  if (!cursor) co_return absl::OkStatus();
  Status counted = co_await CountRest(snapshot, request, *std::move(cursor), &builder, response);
  co_return counted;
}

Task<StatusOr<Timestamp>> CheckRevision(Context* context, Timestamp present,
                                        std::int64_t revision) {
  const Revisions revisions = context->keyspace.revisions;
  if (revision > revisions.Of(present)) {
    co_return ErrorOf(context->stale_since ? Failure::kNoLeader : Failure::kFutureRevision);
  }
  if (!context->stale_since) CO_RETURN_IF_ERROR(co_await context->RefreshKeyspace());
  if (revision < context->keyspace.compacted) co_return ErrorOf(Failure::kCompacted);
  co_return revisions.TimestampOf(revision);
}

Task<Status> ReadPastRange(Context* context, Timestamp present, const pb::RangeRequest* request,
                           pb::RangeResponse* response, Delivery delivery) {
  CO_ASSIGN_OR_RETURN(const Timestamp at,
                      co_await CheckRevision(context, present, request->revision()));
  const Snapshot snapshot = Snapshot::OfPast(context, at);
  Status read = co_await ReadRange(&snapshot, request, response, delivery);
  co_return read;
}

}  // namespace flotilla::etcd
