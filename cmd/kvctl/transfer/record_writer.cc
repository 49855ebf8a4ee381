#include "cmd/kvctl/transfer/record_writer.h"

#include <algorithm>

#include "base/text_input.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/text.h"
#include "cmd/kvctl/transfer/spreadsheet.h"
#include "cmd/kvctl/transfer/text_source.h"

namespace flotilla::kvctl {
namespace {

constexpr std::ptrdiff_t kExcelCellCharactersMax = 32'767;

bool IsTooLongForExcel(std::string_view cell) {
  const auto starts_character = [](char c) { return (c & 0xc0) != 0x80; };
  return std::ssize(cell) > kExcelCellCharactersMax &&
         std::ranges::count_if(cell, starts_character) > kExcelCellCharactersMax;
}

bool CellNeedsQuotes(std::string_view cell) {
  // With its protection, it would look like a cell that was typed in single quotes.
  if (cell.ends_with('\'') && NeedsApostrophe(cell)) return true;
  return cell.find_first_of(",;\"\t\n") != cell.npos ||
         WithoutFileMarks(TrimSpace(cell)).size() != cell.size();
}

}  // namespace

std::string RecordWriter::Header(bool byte_order_mark) const {
  if (format_ != FileFormat::kCsv) return "";
  return std::string(byte_order_mark ? "\xef\xbb\xbf" : "") +
         "key,value,expires_at,key_base64,value_base64\r\n";
}

void RecordWriter::Append(const Record& record, std::string& out) {
  const std::string expires_at =
      record.expires_at ? UtcTime(static_cast<std::uint64_t>(record.expires_at->count())) : "";
  const auto append = [&](std::string_view key, std::string_view value) {
    if (format_ == FileFormat::kCsv) {
      AppendCsvLine(key, value, expires_at, out);
    } else {
      AppendJsonLine(key, value, expires_at, out);
    }
  };
  if (hex_) {
    append(ToHex(record.key), ToHex(record.value));
  } else {
    append(record.key, record.value);
  }
}

void RecordWriter::AppendJsonLine(std::string_view key, std::string_view value,
                                  std::string_view expires_at, std::string& out) const {
  const auto append_bytes = [&out](std::string_view name, std::string_view bytes) {
    const bool text = IsPrintable(bytes);
    out.append("\"").append(name).append(text ? "\":" : "_base64\":");
    out.append(text ? JsonString(bytes) : "\"" + ToBase64(bytes) + "\"");
  };
  out += '{';
  append_bytes("key", key);
  out += ',';
  append_bytes("value", value);
  if (!expires_at.empty()) out.append(",\"expires_at\":").append(JsonString(expires_at));
  out += "}\n";
}

void RecordWriter::AppendCsvLine(std::string_view key, std::string_view value,
                                 std::string_view expires_at, std::string& out) {
  const bool key_is_text = IsPrintable(key) && !HidesFormula(key);
  const bool value_is_text = IsPrintable(value) && !HidesFormula(value);
  if (key_is_text) AppendCell(key, out);
  out += ',';
  if (value_is_text) AppendCell(value, out);
  out.append(",").append(expires_at).append(",");
  if (!key_is_text) AppendCell(ToBase64(key), out);
  out += ',';
  if (!value_is_text) AppendCell(ToBase64(value), out);
  out += "\r\n";
}

void RecordWriter::AppendCell(std::string_view cell, std::string& out) {
  if (IsTooLongForExcel(cell)) ++long_cells_;
  const bool quoted = CellNeedsQuotes(cell);
  if (quoted) out += '"';
  if (NeedsApostrophe(cell)) out += '\'';
  for (std::size_t quote = cell.find('"'); quote != cell.npos; quote = cell.find('"')) {
    out.append(cell.substr(0, quote + 1)).push_back('"');
    cell.remove_prefix(quote + 1);
  }
  out += cell;
  if (quoted) out += '"';
}

}  // namespace flotilla::kvctl
