// The CSV and JSON Lines readers of `kvctl import`.
//
// input: u8 options | file
//   bits 0 and 1: the format is detected (0), CSV (1), JSON Lines (2), or CSV without a header (3)
//   bit 2: --hex; bit 3: --encoding windows-1252

#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <string>
#include <utility>
#include <vector>

#include "cmd/kvctl/transfer/flat_json_row.h"
#include "cmd/kvctl/transfer/record_reader.h"
#include "cmd/kvctl/transfer/record_writer.h"
#include "kv/types/limits.h"
#include "tests/fuzz/fuzz.h"

namespace flotilla::fuzz {
namespace {

using kvctl::FileFormat;
using kvctl::Record;

constexpr std::chrono::milliseconds kImportTime{1'800'000'000'000};

// A message names the file, and cannot control a terminal.
void CheckMessage(std::string_view message) {
  CHECK(message.starts_with("input")) << message;
  CHECK(std::ranges::none_of(message, [](unsigned char c) { return c < ' '; })) << message;
}

// Returns the valid rows, and goes on after a mistake wherever the reader can.
std::vector<Record> ReadRows(std::string_view file, kvctl::RecordReaderOptions options,
                             bool windows_1252 = false) {
  const int descriptor = memfd_create("input", 0);
  CHECK_EQ(pwrite(descriptor, file.data(), file.size(), 0), std::ssize(file));
  options.now = kImportTime;
  options.warn = CheckMessage;
  kvctl::TextSource source(descriptor, "input", windows_1252);
  const auto reader = kvctl::RecordReader::Open(source, options);
  if (!reader.ok()) CheckMessage(MessageOf(reader.status()));
  std::vector<Record> rows;
  for (std::size_t calls = 0; reader.ok(); ++calls) {
    CHECK_LE(calls, file.size()) << "the reader does not advance";
    const StatusOr<std::optional<Record>> next = (*reader)->Next();
    if (!next.ok()) {
      CheckMessage(MessageOf(next.status()));
      if ((*reader)->can_continue()) continue;
      break;
    }
    const std::optional<Record>& row = *next;
    if (!row) break;
    CHECK(!row->key.empty() && row->key.size() <= kv::kKeyBytesMax);
    CHECK(row->ttl.count() >= 0 && row->ttl <= kvctl::kRecordTtlMax);
    CHECK(!row->expires_at || row->ttl.count() == 0);
    rows.push_back(*row);
  }
  close(descriptor);
  return rows;
}

bool HaveSameData(const std::vector<Record>& a, const std::vector<Record>& b) {
  return std::ranges::equal(a, b, [](const Record& left, const Record& right) {
    return left.key == right.key && left.value == right.value &&
           left.expires_at == right.expires_at;
  });
}

// Whatever was imported can be exported and imported again.
void CheckRoundTrip(const std::vector<Record>& rows) {
  for (const FileFormat format : {FileFormat::kCsv, FileFormat::kJsonLines}) {
    kvctl::RecordWriter writer(format, /*hex=*/false);
    std::string file = writer.Header(/*byte_order_mark=*/true);
    for (const Record& row : rows) writer.Append(row, file);
    CHECK(HaveSameData(ReadRows(file, {}), rows)) << file;
  }
}

// A tab after the brace leaves a row to the JSON library.
void CheckFastJsonParser(std::string_view line) {
  if (!line.starts_with('{') || !kvctl::ParseFlatJsonRow(line)) return;
  CHECK(HaveSameData(ReadRows(line, {}), ReadRows("{\t" + std::string(line.substr(1)), {})));
}

}  // namespace

void Fuzz(std::string_view input) {
  if (input.empty()) return;
  const int bits = static_cast<unsigned char>(input[0]);
  const std::string_view file = input.substr(1);
  kvctl::RecordReaderOptions options{.header = (bits & 3) != 3, .hex = (bits & 4) != 0};
  if ((bits & 3) != 0) options.format = (bits & 1) != 0 ? FileFormat::kCsv : FileFormat::kJsonLines;
  CheckRoundTrip(ReadRows(file, std::move(options), /*windows_1252=*/(bits & 8) != 0));
  CheckFastJsonParser(file.substr(0, file.find('\n')));
}

std::vector<std::string> Seeds() {
  using std::string_literals::operator""s;
  const std::string all_columns = "key,value,expires_at,key_base64,value_base64";
  std::string utf16 = "\0\xff\xfe"s;
  for (const char c : "key\tvalue\r\na\t1\r\n"s) utf16 += {c, '\0'};
  return {
      "\0Title\n\nKey; Value; TTL; note\na; \"x\"\"\ny\"; 30s\n'007; '=1;;\n"s,
      "\1\xef\xbb\xbf" + all_columns + "\r\n,,2030-01-31T12:00:00Z,AP8=,AQ==\r\n",
      "\2{\"key\":\"a\",\"value\":\"\\\"Z\xc3\xbcrich\\n\",\"ttl\":\"1h\"}\n",
      "\2{\"key\":1,\"value\":{\"a\":[1.5,null,true,\"\\u00fc\"]},\"other\":[]}\n{\"key\":null}\n",
      '\7' + "6b|00ff\n"s,
      "\x09key;value\nZ\xfcrich;5 \x80\n",
      utf16};
}

}  // namespace flotilla::fuzz
