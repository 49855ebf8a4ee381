#include "base/text_input.h"

#include <absl/strings/ascii.h>
#include <fmt/format.h>

#include <algorithm>

namespace flotilla {
namespace {

constexpr std::string_view kUtf8Mark = "\xef\xbb\xbf";
constexpr std::string_view kUtf8NoBreakSpace = "\xc2\xa0";

}  // namespace

void AppendUtf8(std::uint32_t code, std::string& out) {
  const int continuations = code < 0x80 ? 0 : code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;
  constexpr std::uint32_t kLead[] = {0x00, 0xc0, 0xe0, 0xf0};
  out.push_back(static_cast<char>(kLead[continuations] | code >> (6 * continuations)));
  for (int i = continuations - 1; i >= 0; --i) {
    out.push_back(static_cast<char>(0x80 | (code >> (6 * i) & 0x3f)));
  }
}

std::string_view TrimSpace(std::string_view text) {
  const auto space = [](char c) { return absl::ascii_isspace(static_cast<unsigned char>(c)); };
  while (!text.empty() && (space(text.front()) || text.starts_with(kUtf8NoBreakSpace))) {
    text.remove_prefix(space(text.front()) ? 1 : kUtf8NoBreakSpace.size());
  }
  while (!text.empty() && (space(text.back()) || text.ends_with(kUtf8NoBreakSpace))) {
    text.remove_suffix(space(text.back()) ? 1 : kUtf8NoBreakSpace.size());
  }
  return text;
}

std::string ToLowerAscii(std::string_view text) {
  std::string lower(text);
  absl::AsciiStrToLower(&lower);
  return lower;
}

std::size_t EditDistance(std::string_view a, std::string_view b) {
  std::vector<std::size_t> row(b.size() + 1);
  for (std::size_t j = 0; j <= b.size(); ++j) row[j] = j;
  for (std::size_t i = 1; i <= a.size(); ++i) {
    std::size_t diagonal = row[0];
    row[0] = i;
    for (std::size_t j = 1; j <= b.size(); ++j) {
      const std::size_t above = row[j];
      row[j] = std::min({above + 1, row[j - 1] + 1, diagonal + (a[i - 1] == b[j - 1] ? 0 : 1)});
      diagonal = above;
    }
  }
  return row[b.size()];
}

std::vector<std::string> SplitCommaList(std::string_view text) {
  std::vector<std::string> items;
  for (std::size_t start = 0; start < text.size();) {
    const std::size_t end = std::min(text.find(',', start), text.size());
    const std::string_view item = TrimSpace(text.substr(start, end - start));
    if (!item.empty()) items.emplace_back(item);
    start = end + 1;
  }
  return items;
}

std::optional<std::string> LineReader::Next() {
  if (!error_.empty()) return std::nullopt;
  if (unit_bytes_ == 0) DetectEncoding();
  cr_ends_lines_ |= ended_with_cr_;
  ++line_number_;
  std::string line;
  if (!AppendLine(line)) return std::nullopt;
  // Any line may start with a byte order mark, because files get concatenated.
  while (line.starts_with(kUtf8Mark)) line.erase(0, kUtf8Mark.size());
  if (line == "\x1a") line.clear();  // the end-of-file mark of DOS
  return line;
}

bool LineReader::JoinAtCarriageReturn(std::string& line) {
  if (!ended_with_cr_ || cr_ends_lines_) return false;
  line.push_back('\r');
  return AppendLine(line);
}

void LineReader::DetectEncoding() {
  using std::string_view_literals::operator""sv;
  std::string start;
  const auto extend = [&](std::size_t size) {
    while (start.size() < size) {
      const std::optional<unsigned char> byte = TakeByte();
      if (!byte) return;
      start.push_back(static_cast<char>(*byte));
    }
  };
  extend(2);
  if (start == "\xff\xfe" || start == "\0\0"sv) extend(4);
  if (start == "\xff\xfe\0\0"sv || start == "\0\0\xfe\xff"sv) {
    unit_bytes_ = 4;
  } else if (start.starts_with("\xff\xfe") || start == "\xfe\xff" ||
             (start.size() == 2 && (start[0] == '\0') != (start[1] == '\0'))) {
    unit_bytes_ = 2;
  } else {
    unit_bytes_ = 1;
  }
  big_endian_ = start.starts_with('\0') || start.starts_with('\xfe');
  lookahead_ = start;
}

std::optional<unsigned char> LineReader::TakeByte() {
  if (!lookahead_.empty()) {
    const auto byte = static_cast<unsigned char>(lookahead_.front());
    lookahead_.erase(0, 1);
    return byte;
  }
  const int byte = input_.sbumpc();
  if (byte == std::streambuf::traits_type::eof()) return std::nullopt;
  return static_cast<unsigned char>(byte);
}

std::optional<std::uint32_t> LineReader::TakeUnit() {
  std::uint32_t unit = 0;
  for (int i = 0; i < unit_bytes_; ++i) {
    const std::optional<unsigned char> byte = TakeByte();
    if (!byte) {
      if (i > 0) {
        error_ = fmt::format("the UTF-{} text ends within a character: save it again, as UTF-8",
                             8 * unit_bytes_);
      }
      return std::nullopt;
    }
    unit |= std::uint32_t{*byte} << (8 * (big_endian_ ? unit_bytes_ - 1 - i : i));
  }
  return unit;
}

std::optional<std::uint32_t> LineReader::TakeCharacter() {
  const std::optional<std::uint32_t> unit = TakeUnit();
  if (!unit || *unit < 0xd800 || (*unit > 0xdfff && *unit <= 0x10ffff)) return unit;
  if (unit_bytes_ == 2 && *unit < 0xdc00) {
    const std::optional<std::uint32_t> low = TakeUnit();
    if (low && *low >= 0xdc00 && *low <= 0xdfff) {
      return 0x10000 + ((*unit - 0xd800) << 10) + (*low - 0xdc00);
    }
  }
  error_ = fmt::format("the UTF-{} text has an invalid character: save it again, as UTF-8",
                       8 * unit_bytes_);
  return std::nullopt;
}

bool LineReader::TakeLineFeed() {
  std::string expected(static_cast<std::size_t>(unit_bytes_), '\0');
  (big_endian_ ? expected.back() : expected.front()) = '\n';
  std::string taken;
  while (taken.size() < expected.size()) {
    const std::optional<unsigned char> byte = TakeByte();
    if (!byte) break;
    taken.push_back(static_cast<char>(*byte));
  }
  if (taken == expected) return true;
  lookahead_.insert(0, taken);
  return false;
}

bool LineReader::AppendLine(std::string& line) {
  const std::size_t size_before = line.size();
  ended_with_cr_ = false;
  while (const std::optional<std::uint32_t> character = TakeCharacter()) {
    if (*character == '\n') return true;
    if (*character == '\r') {
      ended_with_cr_ = !TakeLineFeed();
      return true;
    }
    if (unit_bytes_ == 1) {
      line.push_back(static_cast<char>(*character));
    } else {
      AppendUtf8(*character, line);
    }
  }
  return error_.empty() && line.size() > size_before;
}

}  // namespace flotilla
