// The bodies of the calls that list, read and remove lost writes.

#include "base/coding.h"
#include "node/wire_v1/codec_parts.h"
#include "node/wire_v1/codecs.h"

namespace flotilla::wire_v1 {
namespace {

void AppendWrite(std::string& out, const LostWrite& write) {
  AppendFixed64(out, write.timestamp.value());
  AppendVarint(out, write.keyspace.value());
  AppendByte(out, static_cast<std::uint8_t>(write.kind));
  AppendPrefixed(out, write.key);
  AppendPrefixed(out, write.value);
  AppendPrefixed(out, write.end);
  AppendVarint(out, write.ttl_ms);
  AppendByte(out, write.conditional ? 1 : 0);
  AppendFixed64(out, write.transaction.value());
}

bool ReadWrite(Reader& reader, LostWrite& write) {
  std::uint64_t timestamp = 0;
  std::uint64_t keyspace = 0;
  std::uint8_t kind = 0;
  std::uint8_t conditional = 0;
  std::uint64_t transaction = 0;
  if (!reader.Fixed64(timestamp) || !reader.Varint(keyspace) || keyspace > UINT32_MAX ||
      !reader.Byte(kind) || kind < 1 ||
      kind > static_cast<std::uint8_t>(kv::WriteKind::kDeleteRange) ||
      !ReadText(reader, write.key) || !ReadText(reader, write.value) ||
      !ReadText(reader, write.end) || !reader.Varint(write.ttl_ms) || !reader.Byte(conditional) ||
      conditional > 1 || !reader.Fixed64(transaction)) {
    return false;
  }
  write.timestamp = Timestamp(timestamp);
  write.keyspace = kv::KeyspaceId(static_cast<std::uint32_t>(keyspace));
  write.kind = static_cast<kv::WriteKind>(kind);
  write.conditional = conditional == 1;
  write.transaction = kv::TxnId(transaction);
  return true;
}

// As its file begins with it; a damaged one has its name and its size.
void AppendSuffix(std::string& out, const LostSuffix& suffix) {
  AppendByte(out, suffix.damaged ? 1 : 0);
  AppendPrefixed(out, std::string_view(EncodeLostSuffix(suffix)).substr(kLostFrameBytes));
}

bool ReadListedSuffix(Reader& reader, LostSuffix& suffix) {
  std::uint8_t damaged = 0;
  std::string_view contents;
  if (!reader.Byte(damaged) || damaged > 1 || !reader.Prefixed(contents)) return false;
  suffix.damaged = damaged == 1;
  return DecodeLostSuffix(contents, suffix);
}

template <class One, class Read>
bool ReadList(Reader& reader, std::vector<One>& list, Read read) {
  std::uint64_t count = 0;
  if (!reader.Varint(count) || count > kForwardedMax) return false;
  for (std::uint64_t i = 0; i < count; ++i) {
    if (!read(reader, list.emplace_back())) return false;
  }
  return true;
}

void AppendCursor(std::string& out, const LostCursor& cursor) {
  AppendVarint(out, cursor.offset);
  AppendVarint(out, cursor.writes);
}

bool ReadCursor(Reader& reader, LostCursor& cursor) {
  return reader.Varint(cursor.offset) && reader.Varint(cursor.writes);
}

}  // namespace

std::string EncodeLostRequest(const LostRequest& request) {
  std::string out;
  AppendByte(out, static_cast<std::uint8_t>(request.verb));
  AppendPrefixed(out, request.name);
  AppendCursor(out, request.from);
  return out;
}

StatusOr<LostRequest> DecodeLostRequest(std::string_view bytes) {
  Reader reader(bytes);
  LostRequest request;
  std::uint8_t verb = 0;
  if (!reader.Byte(verb) || verb < 1 || verb > static_cast<std::uint8_t>(LostVerb::kRemove) ||
      !ReadText(reader, request.name) || !ReadCursor(reader, request.from) || !reader.empty()) {
    return Malformed();
  }
  request.verb = static_cast<LostVerb>(verb);
  return request;
}

std::string EncodeLostAnswer(const LostAnswer& answer) {
  std::string out;
  AppendStatus(out, answer.status);
  AppendVarint(out, answer.suffixes.size());
  for (const LostSuffix& suffix : answer.suffixes) AppendSuffix(out, suffix);
  AppendVarint(out, answer.page.writes.size());
  for (const LostWrite& write : answer.page.writes) AppendWrite(out, write);
  AppendByte(out, answer.page.more ? 1 : 0);
  AppendCursor(out, answer.page.next);
  return out;
}

StatusOr<LostAnswer> DecodeLostAnswer(std::string_view bytes) {
  Reader reader(bytes);
  LostAnswer answer;
  std::uint8_t more = 0;
  if (!ReadStatus(reader, answer.status) || !ReadList(reader, answer.suffixes, ReadListedSuffix) ||
      !ReadList(reader, answer.page.writes, ReadWrite) || !reader.Byte(more) || more > 1 ||
      !ReadCursor(reader, answer.page.next) || !reader.empty()) {
    return Malformed();
  }
  answer.page.more = more == 1;
  return answer;
}

}  // namespace flotilla::wire_v1
