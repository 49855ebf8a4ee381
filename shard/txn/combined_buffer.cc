#include "shard/txn/combined_buffer.h"

#include <algorithm>
#include <iterator>
#include <utility>
#include <vector>

#include "base/planted.h"
#include "base/timestamp.h"
#include "kv/mvcc/page_overlay.h"
#include "shard/api/footprint.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {
namespace {

kv::CombinedWrite ToCombined(kv::KeyspaceId keyspace, const WriteBuffer::Write& write) {
  using enum kv::CombinedWrite::Kind;
  return {.kind = write.deletes ? kDelete : kPut,
          .value = write.value,
          .ttl_ms = write.ttl_ms,
          .lease = kv::HasRevisions(keyspace) ? write.lease.value() : 0};
}

}  // namespace

template <class Row>
void CombinedBuffer::KeyState::ApplyTo(kv::KeyspaceId keyspace, bool existed, Row& row) const {
  if (!kv::HasRevisions(keyspace)) {
    row.metadata = {};
  } else if (existed && !deleted) {
    row.metadata = row.metadata.OfNextPut(row.version, last.lease.value());
    row.metadata.updates += puts - 1;
  } else {
    row.metadata = {.created = puts > 1 ? first_put : Timestamp(),
                    .updates = puts - 1,
                    .lease = last.lease.value()};
  }
  row.version = version;
  row.expires_at_ms = last.ttl_ms == 0 ? 0 : MillisecondsOf(version) + last.ttl_ms;
}

void CombinedBuffer::Add(WriteBuffer::Writes writes, const std::optional<AnchoredResult>& session) {
  if (session && !writes.contains(session->anchor)) Append(session->anchor, {}, session);
  for (auto& [key, write] : writes) {
    Append(key, ToCombined(key.first, write), session);
    KeyState& state = written_[key];
    state.version = kv::kProvisionalCommit + requests_;
    state.deleted = state.deleted || write.deletes;
    state.puts = write.deletes ? 0 : state.puts + 1;
    if (state.puts == 1) state.first_put = state.version;
    state.last = std::move(write);
  }
  ++requests_;
}

void CombinedBuffer::Append(const WriteBuffer::Key& key, kv::CombinedWrite write,
                            const std::optional<AnchoredResult>& session) {
  write.position = requests_;
  if (session && session->anchor == key) {
    write.session = session->session;
    write.result = session->result;
  }
  kv::AppendCombinedWrite(encoded_[key].value, write);
  bytes_ += sizeof(KeyState) + key.second.size() + write.value.size();
}

void CombinedBuffer::Overlay(const WriteBuffer::Key& key, kv::GetResult& state) const {
  const auto found = written_.find(key);
  if (found == written_.end() || Planted(Plant::kCombinedReadsStale)) return;
  if (found->second.last.deletes) {
    state = {};
    return;
  }
  found->second.ApplyTo(key.first, std::exchange(state.found, true), state);
  state.value = found->second.last.value;
}

void CombinedBuffer::Overlay(const kv::ScanRequest& request, kv::ScanPage& page) const {
  kv::PageSpan span = kv::SpanOf(request, page);
  const KeySet::Range range{request.keyspace, std::move(span.start), std::move(span.end)};
  if (request.reverse) std::ranges::reverse(page.rows);
  std::vector<kv::ScanRow> committed = std::exchange(page.rows, {});
  auto next = committed.begin();
  for (auto one = written_.lower_bound({range.keyspace, range.start});
       one != written_.end() && range.Contains(one->first); ++one) {
    const auto& [key, state] = *one;
    for (; next != committed.end() && next->key < key.second; ++next) {
      page.rows.push_back(std::move(*next));
    }
    const bool existed = next != committed.end() && next->key == key.second;
    kv::ScanRow row = existed ? std::move(*next++) : kv::ScanRow{.key = key.second};
    if (state.last.deletes) continue;
    state.ApplyTo(key.first, existed, row);
    if (!request.keys_only) row.value = state.last.value;
    page.rows.push_back(std::move(row));
  }
  std::move(next, committed.end(), std::back_inserter(page.rows));
  if (request.reverse) std::ranges::reverse(page.rows);
  kv::LimitPage(request, page);
}

WriteBuffer::Writes CombinedBuffer::LastWrites() const {
  WriteBuffer::Writes writes;
  for (const auto& [key, state] : written_) {
    writes[key] = {.deletes = state.last.deletes, .lease = state.last.lease};
  }
  return writes;
}

WriteBuffer::Writes CombinedBuffer::Encode(const WriteBuffer::Writes& guarded) const {
  WriteBuffer::Writes writes = encoded_;
  for (const auto& [row, write] : guarded) {
    if (written_.contains(row)) continue;
    kv::CombinedWrite added = ToCombined(row.first, write);
    // A key is attached only if its row has the same version.
    const std::optional<LeasedKey> target = ParseAttachmentKey(row.second);
    if (target && !write.deletes && !Planted(Plant::kCombinedAttachesEarly)) {
      const Timestamp version = written_.at({target->keyspace, target->key}).version;
      added.position = static_cast<std::uint32_t>(version.value() - kv::kProvisionalCommit.value());
    }
    kv::AppendCombinedWrite(writes[row].value, added);
  }
  return writes;
}

}  // namespace flotilla
