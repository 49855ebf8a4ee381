#include "base/units.h"

#include <gtest/gtest.h>

#include <limits>
#include <string>

#include "base/timestamp.h"

namespace flotilla {
namespace {

constexpr std::uint64_t kBytesMax = std::numeric_limits<std::uint64_t>::max();

std::optional<std::uint64_t> Size(std::string_view text) {
  const StatusOr<std::uint64_t> size = ParseSize(text);
  if (size.ok()) return *size;
  EXPECT_EQ(ReasonOf(size.status()), Reason::kBadRequest);
  EXPECT_NE(MessageOf(size.status()).find("64MiB"), std::string_view::npos) << "says how";
  return std::nullopt;
}

std::optional<Duration> Time(std::string_view text) {
  const StatusOr<Duration> time = ParseDuration(text);
  if (time.ok()) return *time;
  EXPECT_EQ(ReasonOf(time.status()), Reason::kBadRequest);
  EXPECT_NE(MessageOf(time.status()).find("150ms"), std::string_view::npos) << "says how";
  return std::nullopt;
}

TEST(ParseSize, EveryUnit) {
  EXPECT_EQ(Size("0"), 0u);
  EXPECT_EQ(Size("4096"), 4096u);
  EXPECT_EQ(Size("512B"), 512u);
  EXPECT_EQ(Size("64KiB"), 64u << 10);
  EXPECT_EQ(Size("64MiB"), 64u << 20);
  EXPECT_EQ(Size("3GiB"), 3ull << 30);
  EXPECT_EQ(Size("2TiB"), 2ull << 40);
}

TEST(ParseSize, SpellingsThatPeopleUse) {
  for (const char* const text : {"1 MiB", " 1MiB\r", "1mib", "1Mi", "1024 KiB", "1.0 MiB",
                                 "1_048_576", "01048576", "0x100000"}) {
    EXPECT_EQ(Size(text), 1u << 20) << text;
  }
  EXPECT_EQ(Size("64MB"), 64'000'000u);
  EXPECT_EQ(Size("1kB"), 1000u);
  EXPECT_EQ(Size("1.5GiB"), 3u << 29);
  EXPECT_EQ(Size("1.1 KiB"), 1126u);
  EXPECT_EQ(Size("1.2 KiB"), 1229u);
  EXPECT_EQ(Size("1EiB"), 1ull << 60);
}

TEST(ParseSize, ASmallNumberWithoutAUnitGetsAWarning) {
  EXPECT_NE(BareSizeWarning("64").value_or("").find("64MiB"), std::string::npos);
  for (const char* const text : {"0", "64B", "64MiB", "1048576", "x"}) {
    EXPECT_EQ(BareSizeWarning(text), std::nullopt) << text;
  }
}

TEST(ParseUnsigned, IsDecimal) {
  for (const char* const text : {"10", "010", " 10 ", "+10", "1_0", "0xA"}) {
    EXPECT_EQ(ParseUnsigned(text).value_or(0), 10u) << text;
  }
  EXPECT_EQ(ParseUnsigned("09").value_or(0), 9u);
  for (const char* const text :
       {"", "-1", "1.0", "1,000", "1_", "_1", "1__0", "1 0", "0x", "1e3", "18446744073709551616"}) {
    EXPECT_EQ(ReasonOf(ParseUnsigned(text).status()), Reason::kBadRequest) << text;
  }
}

TEST(ParseSize, TheLargestFitsAndTheNextDoesNot) {
  EXPECT_EQ(Size("18446744073709551615"), kBytesMax);
  EXPECT_EQ(Size("18446744073709551616"), std::nullopt);
  EXPECT_EQ(Size("16777215TiB"), 16777215ull << 40);
  EXPECT_EQ(Size("16777216TiB"), std::nullopt);
  EXPECT_EQ(Size("18014398509481984KiB"), std::nullopt) << "would wrap to 0";
  EXPECT_EQ(Size("99999999999999999999999"), std::nullopt);
}

TEST(ParseSize, WhatIsNoSizeIsRefused) {
  for (const char* const text :
       {"",   " ",   "MiB",      "-1",    "1.5",  "1.5B",  "1,5GiB",  "1,000", "1.",  "1.2.3MB",
        "1k", "64M", "0.0001kB", "16EiB", "1e99", "1 000", "1MiBMiB", "1MiB1", "1ms", "one"}) {
    EXPECT_EQ(Size(text), std::nullopt) << text;
  }
  EXPECT_EQ(Size(std::string_view("1\0", 2)), std::nullopt);
}

TEST(ParseDuration, EveryUnit) {
  EXPECT_EQ(Time("0"), Duration(0));
  EXPECT_EQ(Time("0s"), Duration(0));
  EXPECT_EQ(Time("7ns"), Duration(7));
  EXPECT_EQ(Time("250us"), std::chrono::microseconds(250));
  EXPECT_EQ(Time("150ms"), std::chrono::milliseconds(150));
  EXPECT_EQ(Time("10s"), std::chrono::seconds(10));
  EXPECT_EQ(Time("5m"), std::chrono::minutes(5));
  EXPECT_EQ(Time("1h"), std::chrono::hours(1));
}

TEST(ParseDuration, SpellingsThatPeopleUseAndProgramsPrint) {
  for (const char* const text : {"90s", "1.5m", "1m30s", "1m 30s", "90 s", "90S", " 90sec\n",
                                 "1 min 30 seconds", "90000 ms", "0.025h", "090s", "9e+01 s"}) {
    EXPECT_EQ(Time(text), std::chrono::seconds(90)) << text;
  }
  EXPECT_EQ(Time("3d 4h"), std::chrono::hours(76));
  EXPECT_EQ(Time("2m05s"), std::chrono::seconds(125));
  EXPECT_EQ(Time(".5s"), std::chrono::milliseconds(500));
  EXPECT_EQ(Time("1e-05 s"), std::chrono::microseconds(10));
  EXPECT_EQ(Time("7\u00b5s"), std::chrono::microseconds(7));
}

TEST(ParseDuration, TheLongestFitsAndTheNextDoesNot) {
  EXPECT_EQ(Time("9223372036854775807ns"), Duration::max());
  EXPECT_EQ(Time("9223372036854775808ns"), std::nullopt) << "fits 64 bits, but not signed";
  EXPECT_EQ(Time("2562047h"), std::chrono::hours(2562047));
  EXPECT_EQ(Time("2562048h"), std::nullopt);
  EXPECT_EQ(Time("18446744074s"), std::nullopt) << "would wrap to under a second";
}

TEST(ParseDuration, WhatIsNoDurationIsRefused) {
  for (const char* const text : {"", "10", "1.5", "s", "-1s", "+1s", "1,5s", "1M", "1h30", "30m1h",
                                 "1m1m", "0.1ns", "1y", "1MiB", "106751d 24h", "ten seconds"}) {
    EXPECT_EQ(Time(text), std::nullopt) << text;
  }
}

TEST(ParseTimestamp, ADateIsTheLastTimestampOfItsMillisecond) {
  constexpr std::uint64_t kNoon = 1'769'860'800'000;
  for (const char* const text :
       {"2026-01-31T12:00:00Z", "2026-01-31 12:00:00.000Z", "2026-01-31t12:00z",
        "2026-01-31T13:00:00.000+01:00", "2026-01-31 06:30:00 -0530", "2026-01-31 12:00:00 UTC",
        "2026-01-31T12:00:00,000999+00:00"}) {
    const StatusOr<Timestamp> parsed = ParseTimestamp(text);
    ASSERT_TRUE(parsed.ok()) << parsed.status();
    EXPECT_EQ(MillisecondsOf(*parsed), kNoon) << text;
    EXPECT_EQ(MillisecondsOf(Timestamp(parsed->value() + 1)), kNoon + 1) << text;
  }
  EXPECT_EQ(ParseTimestamp("0123").value_or(Timestamp()), Timestamp(123));
}

TEST(ParseTimestamp, RefusesWhatIsAmbiguousOrImpossible) {
  for (const char* const text :
       {"", "-1", "now", "infinite-future", "01/02/2026", "2026-02-30T00:00:00Z",
        "1969-12-31T23:59:59Z", "9999-01-01T00:00:00Z"}) {
    EXPECT_EQ(ReasonOf(ParseTimestamp(text).status()), Reason::kBadRequest) << text;
  }
  for (const char* const text : {"2026-01-31", "2026-01-31 12:00", "2026-01-31T12:00:00.5"}) {
    EXPECT_NE(MessageOf(ParseTimestamp(text).status()).find("no time zone"), std::string_view::npos)
        << text;
  }
}

TEST(Units, TheErrorNamesWhatWasGiven) {
  EXPECT_NE(MessageOf(ParseSize("12parsecs").status()).find("`12parsecs`"), std::string_view::npos);
  EXPECT_NE(MessageOf(ParseDuration("soon").status()).find("`soon`"), std::string_view::npos);
}

}  // namespace
}  // namespace flotilla
