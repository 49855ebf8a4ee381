#include "shard/vacuum/readers.h"

#include <fmt/format.h>

#include "flotilla/internal/member_calls.pb.h"
#include "shard/wire/codec_parts.h"

namespace flotilla {
namespace {

// Nodes speak once a second, or every other second.
constexpr Duration kListenFor = std::chrono::seconds(5);
constexpr Duration kGapMax = std::chrono::seconds(5);
// Whoever is cut off may be back; a node that died must not hold up others for long.
constexpr Duration kReadersSilenceMax = std::chrono::minutes(1);
constexpr std::size_t kNodesMax = 4096;

}  // namespace

std::string EncodeReader(const std::optional<OldestReader>& reader) {
  internal::OldestReaderReport out;
  if (reader) {
    out.set_read_timestamp(reader->reads_at.value());
    out.set_txn_id(reader->txn.value());
  }
  return out.SerializeAsString();
}

StatusOr<std::optional<OldestReader>> DecodeReader(std::string_view bytes, NodeId node) {
  internal::OldestReaderReport in;
  if (!ParseMessage(bytes, in) || (in.read_timestamp() == 0) != (in.txn_id() == 0)) {
    return Error(
        Reason::kBadRequest,
        fmt::format("node {} sent a malformed report of its oldest read timestamp", node.value()));
  }
  if (in.txn_id() == 0) return std::optional<OldestReader>();
  return std::optional(OldestReader{
      .reads_at = Timestamp(in.read_timestamp()), .txn = kv::TxnId(in.txn_id()), .node = node});
}

void ReaderWatch::Note(NodeId node, const std::optional<OldestReader>& reader, MonoTime now) {
  if (!reader) {
    heard_.erase(node);
  } else if (heard_.size() < kNodesMax || heard_.contains(node)) {
    heard_[node] = {.reader = *reader, .at = now};
  }
}

void ReaderWatch::Look(MonoTime now) {
  if (now - looked_at_ > kGapMax) listens_since_ = now;
  looked_at_ = now;
  std::erase_if(heard_, [&](const auto& one) { return now - one.second.at > kReadersSilenceMax; });
}

bool ReaderWatch::knows(MonoTime now) const { return now - listens_since_ >= kListenFor; }

std::optional<OldestReader> ReaderWatch::Oldest() const {
  std::optional<OldestReader> oldest;
  for (const auto& [node, heard] : heard_) {
    if (!oldest || heard.reader.reads_at < oldest->reads_at) oldest = heard.reader;
  }
  return oldest;
}

}  // namespace flotilla
