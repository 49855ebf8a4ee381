// The chunks of a backup, and the rows in them. The manifest's size and checksum always match.
//
// input: u8 form | bytes
//   even form: the chunk's file
//   odd form: its rows, which the target compresses

#include <optional>
#include <string>

#include "archive/run_merger.h"
#include "base/crc32c.h"
#include "kv/format/row_block.h"
#include "tests/fuzz/fuzz.h"

namespace flotilla::fuzz {
namespace {

StatusOr<std::string> ReencodeRows(std::string_view block) {
  std::string encoded;
  for (Reader reader(block); !reader.empty();) {
    kv::BlockRow row;
    if (!kv::ReadBlockRow(reader, row)) return Error(Reason::kBackupDamaged, "malformed row");
    kv::AppendBlockRow(encoded, row);
  }
  return encoded;
}

// A block is accepted if and only if it is whole and in order, which a merge relies on.
void CheckBlock(archive::Chunk chunk, std::string_view block) {
  bool valid = true;
  kv::BlockRow previous;
  for (Reader reader(block); valid && !reader.empty();) {
    kv::BlockRow row;
    valid =
        kv::ReadBlockRow(reader, row) &&
        (row.key > previous.key || (row.key == previous.key && row.timestamp < previous.timestamp));
    previous = row;
    chunk.set_rows(chunk.rows() + 1);
  }
  CHECK_EQ(archive::CheckRows(chunk, block).ok(), valid);
  chunk.set_rows(chunk.rows() + 1);
  CHECK(!archive::CheckRows(chunk, block).ok());
  ExpectStable(block, ReencodeRows, [](const std::string& encoded) { return encoded; });
}

}  // namespace

void Fuzz(std::string_view input) {
  if (input.empty()) return;
  const bool compresses = (input[0] & 1) != 0;
  const std::string_view bytes = input.substr(1);
  const Bytes file(compresses ? kv::CompressBlock(bytes) : std::string(bytes));
  archive::Chunk chunk;
  chunk.set_name("data/chunk");
  chunk.set_bytes(file.size());
  chunk.set_crc32c(Crc32c(file.view()));
  const StatusOr<std::string> block = archive::DecodeChunk(chunk, file);
  CHECK(!compresses || (block.ok() && *block == bytes));
  if (!block.ok()) {
    CHECK(ReasonOf(block.status()) == Reason::kBackupDamaged);
    return;
  }
  CHECK_LE(block->size(), kv::kRowBlockBytesMax);
  CheckBlock(chunk, *block);
}

std::vector<std::string> Seeds() {
  std::string block;
  kv::AppendBlockRow(block, {.key = "a", .timestamp = Timestamp(300), .deleted = true});
  kv::AppendBlockRow(block, {.key = "a", .timestamp = Timestamp(200), .value = "old"});
  kv::AppendBlockRow(
      block, {.key = "b", .timestamp = Timestamp(250), .expires_at_ms = 9000, .value = "new"});
  return {'\0' + kv::CompressBlock(block), '\1' + block};
}

}  // namespace flotilla::fuzz
