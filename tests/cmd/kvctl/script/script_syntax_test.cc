#include "cmd/kvctl/script/script_syntax.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <utility>

#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

using Cases = std::initializer_list<std::pair<const char*, const char*>>;
constexpr Dialect kScriptDialects[] = {Dialect::kBatch, Dialect::kShell, Dialect::kTxn};

// Such as "put|a|1 / commit !7": words, commands and the columns of warnings. An error reads
// "error 7".
std::string Outline(std::string_view text, Dialect dialect) {
  const ParsedLine line = ParseLine(text, dialect);
  if (line.error) return fmt::format("error {}", line.error->column);
  std::string outline;
  for (const ScriptCommand& command : line.commands) {
    outline += fmt::format("{}{}", outline.empty() ? "" : " / ", fmt::join(command.words, "|"));
  }
  for (const SyntaxNote& warning : line.warnings) outline += fmt::format(" !{}", warning.column);
  return outline;
}

void ExpectOutlines(Dialect dialect, Cases cases) {
  for (const auto& [text, outline] : cases) EXPECT_EQ(Outline(text, dialect), outline) << text;
}

void ExpectInAllDialects(Cases cases) {
  for (const Dialect dialect : kScriptDialects) ExpectOutlines(dialect, cases);
}

TEST(ScriptSyntax, QuotesAndEscapes) {
  ExpectInAllDialects({{R"(put  a 'b c' "d \"e\"" '')", R"(put|a|b c|d "e"|)"},
                       {R"(a\x01b\n\ c\t\\\;\#)", "a\001b\n c\t\\;#"},
                       {R"('\n\d')", R"(\n\d)"},
                       {R"('it'\''s' 'it'"'"'s')", "it's|it's"},
                       {" \t", ""},
                       {"  # don't \\d", ""}});
}

TEST(ScriptSyntax, AQuoteOpensAStringOnlyAtTheStartOfAWord) {
  ExpectInAllDialects({{R"(put k {"a":["b",'c']})", R"(put|k|{"a":["b",'c']})"},
                       {"put o'brien it's", "put|o'brien|it's"},
                       {"put o'brien 'x y'", "put|o'brien|x y"},
                       {"put disk 3.5\"", "put|disk|3.5\""}});
}

TEST(ScriptSyntax, ErrorsHaveTheColumnInCharacters) {
  ExpectInAllDialects({{"put 'a", "error 5"},
                       {"a\\xg0", "error 2"},
                       {"a\\", "error 2"},
                       {"put \u00fc \"\\d\"", "error 8"},
                       {"put a \\r", "error 7"},
                       // As two keys, this would delete what nobody has named.
                       {"delete user:\"Ann Lee\"", "error 13"},
                       {"delete a'b c'", "error 9"}});
}

TEST(ScriptSyntax, WarnsOfWhatIsProbablyNotMeant) {
  ExpectInAllDialects({{"put a 'it''s'", "put|a|its !10"},
                       {"put a id=\"1\"", "put|a|id=\"1\" !10"},
                       {R"(put a x\.y)", "put|a|x.y !8"},
                       {R"(put a C:\tmp)", "put|a|C:\tmp !9"},
                       {R"(put a {"s":"\""})", R"(put|a|{"s":"""} !13)"},
                       {"put a \u201cx\u201d", "put|a|\u201cx\u201d !7"},
                       {"put a 1\u00a0", "put|a|1\u00a0 !8"},
                       {"put a \x1b[0m", "put|a|\x1b[0m !7"},
                       {"put a 'x\ry'", "put|a|x\ry !9"},
                       {"put a '1\u00a0'", "put|a|1\u00a0"},
                       {"put a Z\xfcrich\xfc", "put|a|Z\xfcrich\xfc !8"}});
}

TEST(ScriptSyntax, InTransactionsSemicolonsSeparateAndAnyHashWordIsAComment) {
  ExpectOutlines(Dialect::kTxn, {{"get a; put b 'c;d';commit", "get|a / put|b|c;d / commit"},
                                 {R"(put "a\";b" \;x; commit)", "put|a\";b|;x / commit"},
                                 {"get a; # b; c", "get|a"},
                                 {"delete a  #old; b", "delete|a"},
                                 {"put a '# b'", "put|a|# b"},
                                 {"put a#b '#'; get a", "put|a#b|# / get|a"},
                                 {"get a # one\r\nget b", "get|a / get|b"}});
}

TEST(ScriptSyntax, ElsewhereSemicolonsAndHashValuesAreData) {
  for (const Dialect dialect : {Dialect::kBatch, Dialect::kShell}) {
    ExpectOutlines(dialect, {{"put a 1;", "put|a|1; !8"},
                             {"put a '1;'", "put|a|1;"},
                             {"put a x;y", "put|a|x;y"},
                             {"put #a #00ff00 # green", "put|#a|#00ff00"},
                             {"PUT # #", "PUT|#|#"},
                             {"get a #", "get|a|#"},
                             {"delete a # it's old", "delete|a"}});
  }
  ExpectOutlines(Dialect::kWords, {{"#a is #", "#a|is|#"}});
}

TEST(ScriptSyntax, TheShellTakesQuotedOptionValues) {
  ExpectOutlines(Dialect::kShell, {{R"(scan --prefix="a b" -o'json')", "scan|--prefix=a b|-ojson"},
                                   {"scan --prefix # # all", "scan|--prefix|#"}});
}

TEST(ScriptSyntax, ReadsBackEveryByteThatEscapePrints) {
  std::string bytes;
  for (int byte = 0; byte < 256; ++byte) {
    if (byte != '"') bytes.push_back(static_cast<char>(byte));
  }
  for (const Dialect dialect : kScriptDialects) {
    EXPECT_EQ(Outline("\"" + Escape(bytes) + "\"", dialect), bytes);
  }
}

TEST(ScriptSyntax, AWrongNumberOfWordsIsExplained) {
  const auto explain = [](const char* text) {
    return ParseLine(text, Dialect::kTxn).commands.at(0).Expected("put KEY VALUE", 3);
  };
  EXPECT_THAT(explain("put a #fff"), testing::HasSubstr("`#` in column 7 began a comment"));
  EXPECT_THAT(explain("put a New York"), testing::HasSubstr("`York` in column 11"));
  EXPECT_THAT(explain("put a"), testing::HasSubstr("a word is missing"));
}

}  // namespace
}  // namespace flotilla::kvctl
