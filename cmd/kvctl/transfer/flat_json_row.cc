#include "cmd/kvctl/transfer/flat_json_row.h"

#include <algorithm>
#include <cstddef>
#include <string>

#include "client/internal/wire/utf8.h"

namespace flotilla::kvctl {
namespace {

bool IsUtf8WithoutControls(std::string_view line) {
  // The loop has no early exit, so that the compiler vectorizes it.
  unsigned char lowest = 0xff;
  unsigned char highest = 0;
  for (const char c : line) {
    lowest = std::min(lowest, static_cast<unsigned char>(c));
    highest = std::max(highest, static_cast<unsigned char>(c));
  }
  return lowest >= ' ' && (highest < 0x80 || client::IsUtf8(line));
}

// Removes leading spaces, and then `symbol` if it is next.
bool TakeJsonSymbol(std::string_view& rest, char symbol) {
  while (rest.starts_with(' ')) rest.remove_prefix(1);
  if (!rest.starts_with(symbol)) return false;
  rest.remove_prefix(1);
  return true;
}

bool TakeJsonString(std::string_view& rest, std::string& text) {
  constexpr std::string_view kEscapes = "\"\\/bfnrt";
  constexpr std::string_view kEscaped = "\"\\/\b\f\n\r\t";
  if (!TakeJsonSymbol(rest, '"')) return false;
  std::size_t done = 0;
  for (std::size_t quote = rest.find('"'); quote != rest.npos;) {
    const std::size_t stop = std::min(rest.substr(0, quote).find('\\', done), quote);
    text.append(rest.substr(done, stop - done));
    if (stop == quote) {
      rest.remove_prefix(quote + 1);
      return true;
    }
    const std::size_t escape = kEscapes.find(rest[stop + 1]);
    if (escape == kEscapes.npos) return false;
    text.push_back(kEscaped[escape]);
    done = stop + 2;
    if (done > quote) quote = rest.find('"', done);
  }
  return false;
}

}  // namespace

std::optional<RecordFields> ParseFlatJsonRow(std::string_view line) {
  if (!IsUtf8WithoutControls(line) || !TakeJsonSymbol(line, '{')) return std::nullopt;
  RecordFields fields;
  do {
    std::string name;
    if (!TakeJsonString(line, name) || !TakeJsonSymbol(line, ':')) return std::nullopt;
    const std::optional<RecordField> field = RecordFieldNamed(name);
    if (!field || fields[*field] || !TakeJsonString(line, fields[*field].emplace())) {
      return std::nullopt;
    }
  } while (TakeJsonSymbol(line, ','));
  if (!TakeJsonSymbol(line, '}') || !line.empty()) return std::nullopt;
  return fields;
}

}  // namespace flotilla::kvctl
