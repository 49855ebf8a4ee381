#include "base/text_input.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <sstream>

namespace flotilla {
namespace {

std::vector<std::string> LinesOf(const std::string& bytes) {
  std::istringstream input(bytes);
  LineReader reader(input);
  std::vector<std::string> lines;
  while (const std::optional<std::string> line = reader.Next()) lines.push_back(*line);
  if (!reader.error().empty())
    lines.push_back("error in line " + std::to_string(reader.line_number()));
  return lines;
}

template <class Char>
std::string BytesOfUnits(std::basic_string_view<Char> units, bool big_endian) {
  std::string bytes;
  for (const Char unit : units) {
    for (std::size_t i = 0; i < sizeof(Char); ++i) {
      bytes.push_back(static_cast<char>(unit >> (8 * (big_endian ? sizeof(Char) - 1 - i : i))));
    }
  }
  return bytes;
}

TEST(EditDistance, CountsInsertionsDeletionsAndReplacements) {
  EXPECT_EQ(EditDistance("listen", "listen"), 0u);
  EXPECT_EQ(EditDistance("lisen", "listen"), 1u);
  EXPECT_EQ(EditDistance("listens", "liston"), 2u);
  EXPECT_EQ(EditDistance("", "get"), 3u);
}

TEST(LineReader, TakesAnyLineEnd) {
  EXPECT_THAT(LinesOf("a\nb\r\nc\rd\r\r\ne"), testing::ElementsAre("a", "b", "c", "d", "", "e"));
  EXPECT_THAT(LinesOf("a"), testing::ElementsAre("a"));
  EXPECT_THAT(LinesOf(""), testing::IsEmpty());
}

TEST(LineReader, DropsMarksAndKeepsOtherBytes) {
  EXPECT_THAT(LinesOf("\ufeffa\n\ufeffb\xfc\n\x1a"), testing::ElementsAre("a", "b\xfc", ""));
}

TEST(LineReader, ConvertsUtf16AndUtf32) {
  // U+010A and U+0A0D contain the bytes of LF and CR.
  constexpr std::u16string_view kUtf16 = u"\ufeffZ\u00fc\u010a\r\n\u0a0d\U0001f600\rx";
  constexpr std::u32string_view kUtf32 = U"\ufeffZ\u00fc\u010a\r\n\u0a0d\U0001f600\rx";
  for (const bool big_endian : {false, true}) {
    for (const std::string& bytes :
         {BytesOfUnits(kUtf16, big_endian), BytesOfUnits(kUtf16.substr(1), big_endian),
          BytesOfUnits(kUtf32, big_endian)}) {
      EXPECT_THAT(LinesOf(bytes), testing::ElementsAre("Z\u00fc\u010a", "\u0a0d\U0001f600", "x"));
    }
  }
}

TEST(LineReader, ReturnsNoPartOfABrokenLine) {
  const std::string good = BytesOfUnits<char16_t>(u"\ufeffa\nb", false);
  for (const char* const tail : {"c", "\x01\xd8", "\x01\xdc\x01\xdc"}) {
    EXPECT_THAT(LinesOf(good + tail), testing::ElementsAre("a", "error in line 2"));
  }
}

TEST(LineReader, LeavesTheRestOfTheStreamUnread) {
  std::istringstream input("put k -\r\nvalue");
  EXPECT_EQ(LineReader(input).Next(), "put k -");
  EXPECT_EQ(input.get(), 'v');
}

}  // namespace
}  // namespace flotilla
