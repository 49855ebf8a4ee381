#include "cmd/kvctl/transfer/spreadsheet.h"

#include <algorithm>

#include "base/text_input.h"

namespace flotilla::kvctl {
namespace {

// The last four are the full-width forms, which East Asian versions of Excel accept.
constexpr std::string_view kFormulaStarts[] = {"=",      "+",      "-",      "@",
                                               "\uff1d", "\uff0b", "\uff0d", "\uff20"};
constexpr std::string_view kCurrencySigns[] = {"$", "\u20ac", "\u00a3", "\u00a5"};
constexpr std::string_view kMonthNames[] = {"january",   "february", "march",    "april",
                                            "may",       "june",     "july",     "august",
                                            "september", "october",  "november", "december"};
constexpr std::string_view kCellDigits = "0123456789";
// Excel shows a longer integer in scientific notation, and saves what it shows.
constexpr std::size_t kExactDigitsMax = 11;

bool IsCellLetter(char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); }

// Returns the length of the one of `prefixes` that `text` starts with, or zero.
template <std::size_t Count>
std::size_t PrefixLength(std::string_view text, const std::string_view (&prefixes)[Count]) {
  for (const std::string_view prefix : prefixes) {
    if (text.starts_with(prefix)) return prefix.size();
  }
  return 0;
}

bool IsWordOfNumberOrDate(std::string_view word, bool after_digit) {
  const std::string lower = ToLowerAscii(word);
  if (after_digit && (lower == "e" || lower == "t" || lower == "am" || lower == "pm")) return true;
  return lower.size() >= 3 && std::ranges::any_of(kMonthNames, [&](std::string_view month) {
           return month.starts_with(lower);
         });
}

// Locales differ in what they convert, so this accepts anything made of the parts of numbers,
// amounts, dates and times.
bool ResemblesNumberOrDate(std::string_view text) {
  bool digit_seen = false;
  while (!text.empty()) {
    std::size_t length = 1;
    if (text.front() >= '0' && text.front() <= '9') {
      digit_seen = true;
    } else if (IsCellLetter(text.front())) {
      while (length < text.size() && length < 10 && IsCellLetter(text[length])) ++length;
      if (!IsWordOfNumberOrDate(text.substr(0, length), digit_seen)) return false;
    } else if (std::string_view(".,:/+-%() ").find(text.front()) == std::string_view::npos) {
      length = PrefixLength(text, kCurrencySigns);
      if (length == 0) return false;
    }
    text.remove_prefix(length);
  }
  return digit_seen;
}

}  // namespace

bool NeedsApostrophe(std::string_view cell) {
  cell.remove_prefix(std::min(cell.find_first_not_of('\''), cell.size()));
  if (cell.empty()) return false;
  if (cell.front() == '\t' || cell.front() == '\r' || cell.front() == '\n') return true;
  if (cell.size() <= kExactDigitsMax && cell.find_first_not_of(kCellDigits) == cell.npos) {
    return cell.size() > 1 && cell.front() == '0';
  }
  cell = TrimSpace(cell);
  if (PrefixLength(cell, kFormulaStarts) > 0) return true;
  if (cell.size() <= 5) {
    const std::string lower = ToLowerAscii(cell);
    if (lower == "true" || lower == "false") return true;
  }
  return ResemblesNumberOrDate(cell);
}

void RemoveApostrophe(std::string& cell) {
  if (cell.starts_with('\'') && NeedsApostrophe(cell)) cell.erase(0, 1);
}

bool HidesFormula(std::string_view cell) {
  bool at_start = false;
  for (std::size_t i = 0; i < cell.size(); ++i) {
    const char c = cell[i];
    if (c == ';' || c == '\t' || c == '\n') {
      at_start = true;
    } else if (at_start && c != ' ' && c != '"') {
      if (PrefixLength(cell.substr(i), kFormulaStarts) > 0) return true;
      at_start = false;
    }
  }
  return false;
}

bool LooksRounded(std::string_view cell) {
  return cell.size() <= 24 && cell.contains("E+") && ResemblesNumberOrDate(cell);
}

}  // namespace flotilla::kvctl
