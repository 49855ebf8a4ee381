#include "raft/snapshot_wire.h"

#include "base/coding.h"
#include "base/crc32c.h"
#include "flotilla/internal/snapshot_calls.pb.h"

namespace flotilla::raft {
namespace {

Status Malformed(std::string_view what) {
  return Error(Reason::kBadRequest,
               std::string("a peer sent a malformed snapshot ") + std::string(what));
}

// A plain file name: snapshots are flat directories.
bool SafeName(std::string_view name) {
  return !name.empty() && name.size() <= 255 && name != "." && name != ".." &&
         name.find('/') == std::string_view::npos && name.find('\0') == std::string_view::npos;
}

void AppendMark(std::string& out, GroupId group, Index index, Term term) {
  AppendVarint(out, group.value());
  AppendVarint(out, index.value());
  AppendVarint(out, term.value());
}

bool ReadMark(Reader& reader, GroupId& group, Index& index, Term& term) {
  std::uint64_t values[3];
  for (std::uint64_t& value : values) {
    if (!reader.Varint(value)) return false;
  }
  group = GroupId(values[0]);
  index = Index(values[1]);
  term = Term(values[2]);
  return true;
}

}  // namespace

std::string EncodeSnapshotOpen(const SnapshotOpen& open) {
  internal::SnapshotOpenRequest out;
  out.set_id(open.id);
  out.set_group_id(open.group.value());
  out.set_index(open.index.value());
  out.set_term(open.term.value());
  for (const SnapshotFile& file : open.files) {
    internal::SnapshotOpenRequest::File& added = *out.add_files();
    added.set_name(file.name);
    added.set_bytes(file.bytes);
  }
  return out.SerializeAsString();
}

StatusOr<SnapshotOpen> DecodeSnapshotOpen(std::string_view body) {
  internal::SnapshotOpenRequest in;
  if (!in.ParseFromArray(body.data(), static_cast<int>(body.size())) || in.group_id() == 0 ||
      static_cast<std::size_t>(in.files_size()) > kSnapshotFilesMax) {
    return Malformed("announcement");
  }
  SnapshotOpen open{.id = in.id(),
                    .group = GroupId(in.group_id()),
                    .index = Index(in.index()),
                    .term = Term(in.term()),
                    .files = {}};
  for (const internal::SnapshotOpenRequest::File& file : in.files()) {
    if (!SafeName(file.name())) return Malformed("file list");
    open.files.push_back({.name = file.name(), .bytes = file.bytes()});
  }
  return open;
}

std::string EncodeSnapshotPart(const SnapshotPart& part) {
  std::string out;
  out.reserve(part.data.size() + 64);
  AppendFixed64(out, part.id);
  AppendMark(out, part.group, part.index, part.term);
  AppendVarint(out, part.file);
  AppendVarint(out, part.offset);
  AppendFixed32(out, Crc32c(part.data));
  AppendPrefixed(out, part.data);
  return out;
}

StatusOr<SnapshotPart> DecodeSnapshotPart(std::string_view body) {
  Reader reader(body);
  SnapshotPart part;
  std::uint32_t crc = 0;
  if (!reader.Fixed64(part.id) || !ReadMark(reader, part.group, part.index, part.term) ||
      !reader.Varint(part.file) || !reader.Varint(part.offset) || !reader.Fixed32(crc) ||
      !reader.Prefixed(part.data)) {
    return Malformed("part");
  }
  if (Crc32c(part.data) != crc) return Malformed("part: checksum mismatch");
  return part;
}

std::string EncodeSnapshotAnswer(const StatusOr<std::string>& result) {
  std::string out;
  const bool damaged = !result.ok() && ReasonOf(result.status()) == Reason::kDataDamaged;
  out.push_back(result.ok() ? '\1' : damaged ? '\2' : '\0');
  out.append(result.ok() ? std::string_view(*result) : MessageOf(result.status()));
  return out;
}

StatusOr<std::string> DecodeSnapshotAnswer(std::string_view body) {
  if (body.empty()) return Malformed("answer");
  if (body[0] == '\1') return std::string(body.substr(1));
  return Error(body[0] == '\2' ? Reason::kDataDamaged : Reason::kInternal, body.substr(1));
}

std::string EncodeOffsets(const std::vector<std::uint64_t>& offsets) {
  internal::SnapshotOpenResponse out;
  out.mutable_offsets()->Add(offsets.begin(), offsets.end());
  return out.SerializeAsString();
}

StatusOr<std::vector<std::uint64_t>> DecodeOffsets(std::string_view body,
                                                   std::optional<std::size_t> count) {
  internal::SnapshotOpenResponse in;
  if (!in.ParseFromArray(body.data(), static_cast<int>(body.size())) ||
      (count && static_cast<std::size_t>(in.offsets_size()) != *count)) {
    return Malformed("answer");
  }
  return std::vector<std::uint64_t>(in.offsets().begin(), in.offsets().end());
}

}  // namespace flotilla::raft
