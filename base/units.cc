#include "base/units.h"

#include <absl/strings/ascii.h>
#include <absl/time/time.h>
#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <span>

#include "base/text_input.h"

namespace flotilla {
namespace {

__extension__ using Wide = unsigned __int128;

struct Unit {
  std::string_view names;  // in lower case, each between two spaces
  std::uint64_t factor;
};

constexpr Unit kSizes[] = {{" b byte bytes ", 1},       {" kib ki ", 1ull << 10},
                           {" mib mi ", 1ull << 20},    {" gib gi ", 1ull << 30},
                           {" tib ti ", 1ull << 40},    {" pib pi ", 1ull << 50},
                           {" eib ei ", 1ull << 60},    {" kb ", 1'000},
                           {" mb ", 1'000'000},         {" gb ", 1'000'000'000},
                           {" tb ", 1'000'000'000'000}, {" pb ", 1'000'000'000'000'000}};
constexpr Unit kDurations[] = {{" d day days ", 86'400'000'000'000},
                               {" h hr hrs hour hours ", 3'600'000'000'000},
                               {" m min mins minute minutes ", 60'000'000'000},
                               {" s sec secs second seconds ", 1'000'000'000},
                               {" ms msec millisecond milliseconds ", 1'000'000},
                               {" us \u00b5s \u03bcs usec ", 1'000},
                               {" ns nsec ", 1}};

// Returns 0 if there is no such unit.
std::uint64_t FactorOf(std::string_view name, std::span<const Unit> units) {
  const std::string wanted = " " + ToLowerAscii(name) + " ";
  for (const Unit& unit : units) {
    if (unit.names.find(wanted) != std::string_view::npos) return unit.factor;
  }
  return 0;
}

bool DigitAt(std::string_view text, std::size_t at) {
  return at < text.size() && absl::ascii_isdigit(static_cast<unsigned char>(text[at]));
}

// A number followed by the name of a unit. The number is digits * 10^exponent, which is exact
// where a double would not be.
struct Quantity {
  Wide digits = 0;
  int exponent = 0;
  std::string_view unit;

  // The number times `factor`, rounded; nothing if that exceeds 64 bits.
  std::optional<std::uint64_t> Times(std::uint64_t factor) const {
    if (digits > UINT64_MAX) return std::nullopt;
    Wide value = digits * factor;
    for (int i = 0; i < exponent && value <= UINT64_MAX; ++i) value *= 10;
    for (int i = exponent; i < 0; ++i) value = (value + (i == -1 ? 5 : 0)) / 10;
    if (value > UINT64_MAX) return std::nullopt;
    return static_cast<std::uint64_t>(value);
  }
};

// Removes digits, with single underscores between them, from the front of `text`, and appends them
// to `value`, which stops growing once it exceeds 64 bits. Returns their number.
int TakeDigits(std::string_view& text, Wide& value) {
  int count = 0;
  for (; DigitAt(text, 0); ++count) {
    if (value <= UINT64_MAX) value = value * 10 + static_cast<unsigned>(text.front() - '0');
    text.remove_prefix(text.substr(1).starts_with('_') && DigitAt(text, 2) ? 2 : 1);
  }
  return count;
}

// Removes one quantity and the white space after it from the front of `text`.
std::optional<Quantity> TakeQuantity(std::string_view& text) {
  Quantity quantity;
  int count = TakeDigits(text, quantity.digits);
  if (text.starts_with('.') && DigitAt(text, 1)) {
    text.remove_prefix(1);
    quantity.exponent = -TakeDigits(text, quantity.digits);
    count -= quantity.exponent;
  }
  if (count == 0) return std::nullopt;
  // Messages print very short and very long timeouts as "1e-05 s".
  const bool negative = text.starts_with("e-");
  const std::size_t prefix = negative || text.starts_with("e+") ? 2 : 1;
  if (text.starts_with('e') && DigitAt(text, prefix)) {
    text.remove_prefix(prefix);
    Wide power = 0;
    TakeDigits(text, power);
    quantity.exponent += (negative ? -1 : 1) * static_cast<int>(std::min<Wide>(power, 100));
  }
  text = TrimSpace(text);
  const std::size_t length = std::min(text.find_first_of("0123456789 \t"), text.size());
  quantity.unit = TrimSpace(text.substr(0, length));
  text = TrimSpace(text.substr(length));
  return quantity;
}

// `cause` may be empty.
Status NotA(std::string_view kind, std::string_view text, std::string_view cause,
            std::string_view advice) {
  if (text.find(',') != std::string_view::npos) {
    cause = "a comma may be a decimal mark or separate thousands";
  } else if (TrimSpace(text).starts_with('-')) {
    cause = "it is negative";
  }
  return Error(Reason::kBadRequest, fmt::format("`{}` is not a {}: {}{}write {}", text, kind, cause,
                                                cause.empty() ? "" : "; ", advice));
}

}  // namespace

StatusOr<std::uint64_t> ParseUnsigned(std::string_view text) {
  const auto refuse = [text](std::string_view cause) {
    return NotA("whole number", text, cause, "digits only, such as 1000");
  };
  std::string_view rest = TrimSpace(text);
  if (rest.starts_with('+')) rest.remove_prefix(1);
  if (rest.starts_with("0x") || rest.starts_with("0X")) {
    std::uint64_t value = 0;
    const char* const last = rest.data() + rest.size();
    const auto [end, error] = std::from_chars(rest.data() + 2, last, value, 16);
    if (error != std::errc() || end != last) return refuse("");
    return value;
  }
  Wide value = 0;
  if (TakeDigits(rest, value) == 0 || !rest.empty()) return refuse("");
  if (value > UINT64_MAX) return refuse("it is too large");
  return static_cast<std::uint64_t>(value);
}

StatusOr<std::uint64_t> ParseSize(std::string_view text) {
  const auto refuse = [text](std::string_view cause) {
    return NotA("size", text, cause, "64MiB or 1.5GB (B, KiB, MiB, GiB, TiB, kB, MB, GB, TB)");
  };
  if (const auto bytes = ParseUnsigned(text); bytes.ok()) return bytes;
  std::string_view rest = TrimSpace(text);
  const std::optional<Quantity> quantity = TakeQuantity(rest);
  if (!quantity || !rest.empty()) return refuse("");
  const std::uint64_t factor = quantity->unit.empty() ? 1 : FactorOf(quantity->unit, kSizes);
  if (factor == 0) {
    const bool prefix_only =
        quantity->unit.size() == 1 && FactorOf(std::string(quantity->unit) + "b", kSizes) != 0;
    return refuse(prefix_only ? "the unit may mean a power of 1000 or of 1024" : "");
  }
  if (factor == 1 && quantity->exponent < 0) return refuse("a fraction needs a larger unit");
  const std::optional<std::uint64_t> bytes = quantity->Times(factor);
  if (!bytes) return refuse("it has too many digits");
  if (*bytes == 0 && quantity->digits != 0) return refuse("it is less than a byte");
  return *bytes;
}

std::optional<std::string> BareSizeWarning(std::string_view text) {
  const StatusOr<std::uint64_t> bytes = ParseUnsigned(text);
  if (!bytes.ok() || *bytes == 0 || *bytes >= (1 << 20)) return std::nullopt;
  return fmt::format(
      "`{0}` has no unit and means {0} bytes: write {0}MiB or {0}KiB for more, or "
      "{0}B if that is intended",
      *bytes);
}

StatusOr<Duration> ParseDuration(std::string_view text) {
  const auto refuse = [text](std::string_view cause) {
    return NotA("duration", text, cause, "150ms, 1.5s or 1h30m (ns, us, ms, s, m, h, d)");
  };
  std::string_view rest = TrimSpace(text);
  if (const auto bare = ParseUnsigned(rest); bare.ok() && *bare == 0) return Duration(0);
  std::uint64_t total = 0;
  std::uint64_t previous_factor = UINT64_MAX;
  do {
    const std::optional<Quantity> quantity = TakeQuantity(rest);
    if (!quantity) return refuse("");
    if (quantity->unit.empty()) return refuse("a number has no unit");
    if (quantity->unit == "M") return refuse("`M` may mean minutes or months");
    const std::uint64_t factor = FactorOf(quantity->unit, kDurations);
    if (factor == 0) return refuse("");
    if (factor >= previous_factor) return refuse("each unit must be smaller than the one before");
    previous_factor = factor;
    const std::optional<std::uint64_t> part = quantity->Times(factor);
    if (!part || *part > INT64_MAX - total) return refuse("it is too long");
    // Zero turns many limits off, so nothing else may round to it.
    if (*part == 0 && quantity->digits != 0) return refuse("it is less than a nanosecond");
    total += *part;
  } while (!rest.empty());
  return Duration(static_cast<std::int64_t>(total));
}

StatusOr<Timestamp> ParseTimestamp(std::string_view text) {
  const auto refuse = [text](std::string_view cause) {
    return Error(Reason::kBadRequest,
                 fmt::format("`{}` is not a timestamp: {}{}write a time such as "
                             "2026-01-31T12:00:00Z, or a number from `kvctl timestamp`",
                             text, cause, cause.empty() ? "" : "; "));
  };
  if (const auto number = ParseUnsigned(text); number.ok()) return Timestamp(*number);
  std::string date = ToLowerAscii(TrimSpace(text));
  if (date.ends_with("utc")) date.replace(date.size() - 3, 3, "z");
  if (date.size() > 10 && date[10] == 't') date[10] = ' ';
  std::replace(date.begin(), date.end(), ',', '.');  // as in `date -Ins`
  if (!DigitAt(date, 0)) return refuse("");
  absl::Time time;
  const auto matches = [&](const char* format) {
    return absl::ParseTime(format, date, &time, /*err=*/nullptr);
  };
  if (!matches("%E4Y-%m-%d %H:%M:%E*S %Ez") && !matches("%E4Y-%m-%d %H:%M %Ez")) {
    const bool local = matches("%E4Y-%m-%d %H:%M:%E*S") || matches("%E4Y-%m-%d %H:%M");
    return refuse(local                   ? "it has no time zone, such as Z or +01:00"
                  : matches("%E4Y-%m-%d") ? "it has no time of day and no time zone"
                                          : "");
  }
  const std::int64_t ms = absl::ToUnixMillis(time);
  if (ms < 0 || ms >= std::int64_t{1} << (64 - kTimestampCounterBits)) {
    return refuse("the year is out of range");
  }
  constexpr std::uint64_t kCounterMax = (std::uint64_t{1} << kTimestampCounterBits) - 1;
  return Timestamp(static_cast<std::uint64_t>(ms) << kTimestampCounterBits | kCounterMax);
}

}  // namespace flotilla
