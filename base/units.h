// The parsers of integers, sizes, durations and timestamps that kvd and kvctl share.
//
// Each ignores white space around its text and accepts every form that the programs print. An
// error is BAD_REQUEST; it quotes the text and says what to write instead. docs/input.md has the
// grammar.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/clock.h"
#include "base/status.h"

namespace flotilla {

// "10", "010" (ten), "10_000", "0x10".
StatusOr<std::uint64_t> ParseUnsigned(std::string_view text);

// Returns bytes: "4096", "64MiB", "1.5 GiB", "64MB" (64,000,000). A fraction is rounded to the
// nearest byte. "64M" is refused because tools disagree about its meaning.
StatusOr<std::uint64_t> ParseSize(std::string_view text);

// Returns a warning if `text` is a size without a unit that is so small that a unit was probably
// forgotten.
std::optional<std::string> BareSizeWarning(std::string_view text);

// "150ms", "1.5s", "1h30m", "3d 4h", "5 min". Only zero needs no unit.
StatusOr<Duration> ParseDuration(std::string_view text);

// A cluster timestamp as an integer, or a date and time with a time zone, such as
// "2026-12-26T01:56:13Z". A date yields the last timestamp of its millisecond, so a read at the
// time that is printed for a version sees that version.
StatusOr<Timestamp> ParseTimestamp(std::string_view text);

}  // namespace flotilla
