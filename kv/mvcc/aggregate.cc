#include "kv/mvcc/aggregate.h"

#include <charconv>

#include "kv/engine/engine_errors.h"
#include "kv/format/key_codec.h"
#include "kv/mvcc/page_builder.h"
#include "kv/mvcc/visible_rows.h"

namespace flotilla::kv {
namespace {

Status Overflow() {
  return Error(Reason::kBadRequest,
               "the sum of the values overflows a 64-bit integer: sum smaller ranges and add the "
               "results in a wider type");
}

Status AddTo(std::int64_t number, std::int64_t& sum) {
  return __builtin_add_overflow(sum, number, &sum) ? Overflow() : absl::OkStatus();
}

bool Passes(const AggregateRequest& request, std::string_view value) {
  switch (request.filter) {
    case ValueFilter::kAll:
      return true;
    case ValueFilter::kEquals:
      return value == request.filter_value;
    case ValueFilter::kContains:
      return value.find(request.filter_value) != std::string_view::npos;
    case ValueFilter::kBeginsWith:
      return value.starts_with(request.filter_value);
  }
  return false;
}

Status Count(const AggregateRequest& request, std::size_t key_bytes, const VersionView& version,
             AggregatePage& page) {
  const std::string_view value = version.value;
  ++page.keys;
  page.bytes += key_bytes + version.value_bytes;
  if (!request.sum) return absl::OkStatus();
  std::int64_t number = 0;
  const auto [end, error] = std::from_chars(value.data(), value.data() + value.size(), number);
  if (error == std::errc::invalid_argument || end != value.data() + value.size()) {
    ++page.not_integers;
    return absl::OkStatus();
  }
  return error == std::errc() ? AddTo(number, page.sum) : Overflow();
}

// What one request may look at.
class Allowance {
 public:
  bool used_up() const { return rows_ >= kAggregateRowsMax || bytes_ >= kAggregateBytesMax; }
  void Use(std::size_t bytes) {
    ++rows_;
    bytes_ += bytes;
  }

 private:
  std::size_t rows_ = 0;
  std::size_t bytes_ = 0;
};

}  // namespace

Status CountRows(VersionIterator& rows, const UserRange& range, const AggregateRequest& request,
                 std::uint64_t now_ms, AggregatePage& page) {
  VisibleRows visible(rows, request.as_of);
  visible.Settle();
  const bool needs_values = request.needs_values();
  Allowance allowance;
  KeyspaceId keyspace;
  std::string key;
  while (rows.Valid()) {
    std::string_view encoded;
    Timestamp timestamp;
    if (!SplitVersionKey({rows.key().data(), rows.key().size()}, encoded, timestamp)) {
      return Malformed();
    }
    if (allowance.used_up() || visible.tired()) {
      page.more = true;
      page.resume = encoded;
      return absl::OkStatus();
    }
    VersionView version;
    if (!rows.Decode(version)) return Malformed();
    allowance.Use(encoded.size() + (needs_values ? version.value_bytes : rows.value().size()));
    if (const auto place = range.PlaceOf(encoded); place != UserRange::Place::kInside) {
      range.SkipForward(rows, encoded, place);
      visible.Settle();
      continue;
    }
    if (needs_values && version.Exists(now_ms)) RETURN_IF_ERROR(rows.ReadValue(version));
    if (version.Exists(now_ms) && Passes(request, version.value)) {
      if (!DecodeKey(encoded, keyspace, key)) return Malformed();
      RETURN_IF_ERROR(Count(request, key.size(), version, page));
    }
    visible.Next();
  }
  return FromRocks(rows.status(), "counting");
}

Status AddPage(const AggregatePage& page, AggregatePage& total) {
  total.keys += page.keys;
  total.bytes += page.bytes;
  total.not_integers += page.not_integers;
  total.more = page.more;
  total.resume = page.resume;
  return AddTo(page.sum, total.sum);
}

}  // namespace flotilla::kv
