#include "shard/replica/state/writes_in_flight.h"

#include <utility>

#include "kv/format/command.h"
#include "shard/locking/write_spans.h"

namespace flotilla {
namespace {

// Decoding a larger entry would cost the raft strand more than the read gains.
constexpr std::size_t kDecodedEntryBytesMax = 16 << 10;

}  // namespace

void WritesInFlight::Add(raft::Index index, const Bytes& payload) {
  const bool large = payload.size() > kDecodedEntryBytesMax;
  entries_.push_back({.index = index,
                      .payload = large ? std::nullopt : std::optional(payload),
                      .writes_any = large});
}

void WritesInFlight::Drop(raft::Index applied) {
  std::erase_if(entries_, [applied](const Entry& entry) { return entry.index <= applied; });
}

bool WritesInFlight::MayWrite(const std::string& encoded_key) {
  for (Entry& entry : entries_) {
    if (const auto payload = std::exchange(entry.payload, std::nullopt)) entry.Decode(*payload);
    if (entry.writes_any || entry.keys.contains(encoded_key)) return true;
  }
  return false;
}

void WritesInFlight::Entry::Decode(const Bytes& batch) {
  StatusOr<kv::CommandBatchReader> commands = kv::CommandBatchReader::Open(batch.view());
  writes_any = !commands.ok();
  std::string_view command;
  for (Timestamp at; !writes_any && commands->Next(command, at);) {
    for (LockSpan& span : SpansOf(command).spans) {
      if (span.strength == LockStrength::kShare) continue;
      writes_any = writes_any || !span.end.empty();
      keys.insert(std::move(span.start));
    }
  }
}

}  // namespace flotilla
