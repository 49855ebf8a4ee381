// The call that opens a snapshot transfer. All integers are varints unless said otherwise.
//
//   open   = id fixed64 | group | index | term | file count | (prefixed name | bytes)*
//   opened = offset per file, in the order of the request
//
// The decoder in raft/ checks the file names and the number of offsets after the translation.

#include <utility>

#include "base/coding.h"
#include "node/wire_v1/codec_parts.h"
#include "node/wire_v1/codecs.h"

namespace flotilla::wire_v1 {

std::string EncodeSnapshotOpen(const raft::SnapshotOpen& open) {
  std::string out;
  AppendFixed64(out, open.id);
  AppendVarint(out, open.group.value());
  AppendVarint(out, open.index.value());
  AppendVarint(out, open.term.value());
  AppendVarint(out, open.files.size());
  for (const raft::SnapshotFile& file : open.files) {
    AppendPrefixed(out, file.name);
    AppendVarint(out, file.bytes);
  }
  return out;
}

StatusOr<raft::SnapshotOpen> DecodeSnapshotOpen(std::string_view body) {
  Reader reader(body);
  raft::SnapshotOpen open;
  std::uint64_t count = 0;
  if (!reader.Fixed64(open.id) || !reader.Varint(open.group) || !reader.Varint(open.index) ||
      !reader.Varint(open.term) || !reader.Varint(count) || count > raft::kSnapshotFilesMax) {
    return Malformed();
  }
  for (std::uint64_t i = 0; i < count; ++i) {
    std::string_view name;
    raft::SnapshotFile file;
    if (!reader.Prefixed(name) || !reader.Varint(file.bytes)) {
      return Malformed();
    }
    file.name = name;
    open.files.push_back(std::move(file));
  }
  return open;
}

std::string EncodeOffsets(const std::vector<std::uint64_t>& offsets) {
  std::string out;
  for (const std::uint64_t offset : offsets) AppendVarint(out, offset);
  return out;
}

StatusOr<std::vector<std::uint64_t>> DecodeOffsets(std::string_view body) {
  Reader reader(body);
  std::vector<std::uint64_t> offsets;
  while (!reader.empty()) {
    if (offsets.size() == raft::kSnapshotFilesMax || !reader.Varint(offsets.emplace_back())) {
      return Malformed();
    }
  }
  return offsets;
}

}  // namespace flotilla::wire_v1
