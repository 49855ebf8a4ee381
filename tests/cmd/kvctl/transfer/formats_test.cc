#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/mman.h>
#include <unistd.h>

#include <string>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/random.h"
#include "cmd/kvctl/cli/interrupt.h"
#include "cmd/kvctl/transfer/flat_json_row.h"
#include "cmd/kvctl/transfer/record_reader.h"
#include "cmd/kvctl/transfer/record_writer.h"
#include "cmd/kvctl/transfer/spreadsheet.h"

namespace flotilla::kvctl {
namespace {

using KeyValues = std::vector<std::pair<std::string, std::string>>;

struct ParsedFile {
  KeyValues rows;
  std::string error;
  std::string warnings;
};

ParsedFile ParseFileText(const std::string& text, RecordReaderOptions options = {}) {
  const int descriptor = memfd_create("input", 0);
  CHECK_EQ(pwrite(descriptor, text.data(), text.size(), 0), std::ssize(text));
  ParsedFile parsed;
  options.warn = [&](std::string_view warning) { parsed.warnings.append(warning); };
  TextSource source(descriptor, "f", /*windows_1252=*/false);
  const auto read_all = [&]() -> Status {
    ASSIGN_OR_RETURN(const auto reader, RecordReader::Open(source, options));
    for (;;) {
      ASSIGN_OR_RETURN(const std::optional<Record> record, reader->Next());
      if (!record) return absl::OkStatus();
      parsed.rows.emplace_back(record->key, record->value);
    }
  };
  parsed.error = MessageOf(read_all());
  close(descriptor);
  return parsed;
}

TEST(KvctlTransfer, ReadsWhatItWrites) {
  const std::vector<std::string> parts = {
      "'", "\"",   ",",   ";",     "\t", "\n", "\r",   " ",    "=",        "-",           "0",
      "7", "true", "key", "value", "e",  "\\", "\x1a", "\xff", "\xc2\xa0", "\xef\xbb\xbf"};
  Random random(1);
  const auto text = [&](std::uint64_t count) {
    std::string joined;
    while (count-- > 0) joined += parts[random.Below(parts.size())];
    return joined;
  };
  KeyValues rows = {{"key", "value"}, {std::string(1, '\0'), ""}};
  while (rows.size() < 5000) rows.emplace_back(text(1 + random.Below(4)), text(random.Below(5)));
  for (const FileFormat format : {FileFormat::kJsonLines, FileFormat::kCsv}) {
    for (const bool hex : {false, true}) {
      RecordWriter writer(format, hex);
      std::string file = writer.Header(/*byte_order_mark=*/true);
      for (const auto& [key, value] : rows) writer.Append({key, value}, file);
      const ParsedFile parsed = ParseFileText(file, {.hex = hex});
      EXPECT_EQ(parsed.error + parsed.warnings, "");
      EXPECT_EQ(parsed.rows, rows);
    }
  }
}

TEST(KvctlTransfer, TheFastJsonParserAgreesWithTheLibrary) {
  const std::vector<std::string> parts = {
      "a", "\\\"", "\\\\", "\\n",      "\\/",  "\\u0041",           "\\",          "\"", " ",
      "}", ",",    "\x01", "\xc3\xbc", "\xff", R"(", "ttl" : "1s)", R"(","key":")"};
  Random random(1);
  int fast = 0;
  for (int i = 0; i < 3000; ++i) {
    std::string members = R"("key":"k","value":")";
    for (auto count = random.Below(5); count > 0; --count)
      members += parts[random.Below(parts.size())];
    members += "\"}";
    // The tab leaves the row to the library.
    ASSERT_FALSE(ParseFlatJsonRow("{\t" + members));
    const ParsedFile expected = ParseFileText("{\t" + members);
    const ParsedFile parsed = ParseFileText("{ " + members);
    EXPECT_EQ(parsed.rows, expected.rows) << members;
    EXPECT_EQ(parsed.error.empty(), expected.error.empty()) << members;
    if (ParseFlatJsonRow("{ " + members)) ++fast;
  }
  EXPECT_GT(fast, 1000);
}

TEST(KvctlTransfer, ProtectsOnlyCellsThatASpreadsheetWouldChange) {
  for (const char* const cell :
       {"=1+1", "+1", "-5", "@a", "\tx", "\rx", " =a", "'=a", "007", "1e5", "1.50", "1/2",
        "12:30 PM", "SEPT2", "$5", "True", "123456789012"}) {
    EXPECT_TRUE(NeedsApostrophe(cell)) << cell;
  }
  for (const char* const cell :
       {"", "'", "0", "42", "user/1", "e1", "may", "'tis", "'90s", "a=b"}) {
    EXPECT_FALSE(NeedsApostrophe(cell)) << cell;
  }
  EXPECT_TRUE(HidesFormula("a; \"=1"));
  EXPECT_FALSE(HidesFormula("a;b=1"));
}

TEST(KvctlTransfer, ReadsCsvAsPeopleSaveIt) {
  for (const char* const file : {
           "key,value\na,1\nb,x y",
           "\xef\xbb\xbfKey;Value\r\na;1\r\n;\r\n\r\nb;\"x y\"\r\n",
           "Towns, 2026\n\nvalue\tnote\tkey\n1\t\ta\nx y\tz\tb\n",
           "sep=|\rkey|value||\ra|1||\rb|x y\r\x1a",
           "key, value\na , 1\n  \nb, \"x y\" \n",
           "key,value\na,1\n\xef\xbb\xbfkey,value\nb,x y\n",
       }) {
    const ParsedFile parsed = ParseFileText(file);
    EXPECT_EQ(parsed.error, "") << file;
    EXPECT_EQ(parsed.rows, (KeyValues{{"a", "1"}, {"b", "x y"}})) << file;
  }
  EXPECT_EQ(ParseFileText("a;1\nb;2,5\n", {.header = false}).rows,
            (KeyValues{{"a", "1"}, {"b", "2,5"}}));
}

TEST(KvctlTransfer, DecodesUtf16AcrossBlocks) {
  // A row has 14 bytes, so block boundaries fall within surrogate pairs and line ends.
  std::u16string wide = u"\ufeffkey,value\r\n";
  for (int i = 0; i < 40'000; ++i) wide += u"k,\u00fc\U0001f600\r\n";
  std::string file;
  for (const char16_t unit : wide) file += {static_cast<char>(unit), static_cast<char>(unit >> 8)};
  const ParsedFile parsed = ParseFileText(file + "x");
  EXPECT_TRUE(parsed.rows == KeyValues(40'000, {"k", "\u00fc\U0001f600"}));
  EXPECT_TRUE(parsed.error.starts_with("f:40002: the UTF-16 text")) << parsed.error;
}

TEST(KvctlTransfer, StoresOtherJsonValuesAsText) {
  EXPECT_EQ(ParseFileText(R"({"key": 1, "value": {"a": [1.50, null, {}], "b": "\""}, "x": [[]]})"
                          "\n"
                          R"({"value": 123456789012345678901234567890, "key": "n", "ttl": null})")
                .rows,
            (KeyValues{{"1", R"({"a":[1.50,null,{}],"b":"\""})"},
                       {"n", "123456789012345678901234567890"}}));
}

TEST(KvctlTransfer, ReadsJsonArraysAcrossBlocksAndLines) {
  std::string file = "\xef\xbb\xbf [] [";
  for (int i = 0; i < 10'000; ++i) file += R"({"key": "]}\"\\", "value": [1, {}]},)";
  const ParsedFile parsed =
      ParseFileText(file + "\n{\n\"key\": \"]}\\\"\\\\\",\n\"value\": \"[1,{}]\"\n}\n]\n");
  EXPECT_EQ(parsed.error, "");
  EXPECT_TRUE(parsed.rows == KeyValues(10'001, {"]}\"\\", "[1,{}]"}));
}

TEST(KvctlTransfer, ReadsTheOutputOfEtcdctlAndSaysWhatItLacks) {
  const ParsedFile parsed = ParseFileText(
      R"({"header":{"cluster_id":1}} {"header":{"cluster_id":1},"kvs":[{"key":"YQ==",)"
      R"("create_revision":2,"mod_revision":2,"version":1,"value":"/w==","lease":7},)"
      R"({"key":"Yg=="}],"more":true,"count":3})");
  EXPECT_EQ(parsed.error, "");
  EXPECT_EQ(parsed.rows, (KeyValues{{"a", "\xff"}, {"b", ""}}));
  for (const char* word : {"lease", "--keys-only", "--limit"}) {
    EXPECT_NE(parsed.warnings.find(word), std::string::npos) << word;
  }
}

TEST(KvctlTransfer, TellsAResponseOfEtcdFromARow) {
  for (const char* file : {R"({"count": 1, "kvs": [{"key": "YQ==", "value": "MQ=="}]})",
                           R"({"count": 1, "key": "a", "value": "1"})",
                           R"({"count": 1, "cluster_id": 2, "key": "a", "value": "1"})",
                           R"({"header": {"cluster_id": 2}, "key": "a", "value": "1"})"}) {
    EXPECT_EQ(ParseFileText(file).rows, (KeyValues{{"a", "1"}})) << file;
  }
}

TEST(KvctlTransfer, KeepsAnApostropheOrWarns) {
  EXPECT_EQ(ParseFileText("key,value\na,'@daily'\n").rows, (KeyValues{{"a", "'@daily'"}}));
  EXPECT_NE(ParseFileText("key,value\na,'007\n").warnings, "");
  const std::string exported = "key,value,expires_at,key_base64,value_base64\n";
  EXPECT_NE(ParseFileText(exported + "a,'@daily'\n").warnings, "");
  EXPECT_EQ(ParseFileText(exported + "a,'007\n").warnings, "");
}

TEST(KvctlTransfer, TheTtlUnitAppliesOnlyToBareNumbers) {
  for (const char* ttl : {"1.5", "90s"}) {
    RecordFields fields;
    fields[RecordField::kKey] = fields[RecordField::kValue] = "a";
    fields[RecordField::kTtl] = ttl;
    EXPECT_EQ(std::move(fields).ToRecord(false, {}, "m").value().ttl, std::chrono::seconds(90));
  }
}

TEST(KvctlTransfer, NamesTheLineOfAMistake) {
  const KeyValues cases = {
      {"\nname,town\n", "f:2: expected a CSV header"},
      {"key,value,Key\n", "f:1: the header has two columns"},
      {"key,value,ttl_seconds\n", "f:1: `ttl_seconds` looks like an expiry"},
      {"key,value\na,\"1\n2\"\nb,1,5\n", "f:4: the row has more than 2 cells"},
      {"key,value\na,\"1\nb,2\n", "f:2: a quoted cell is not closed"},
      {"key,value\na,\"1\"\x1b[2J\n", "f:2: `\\x1b[2J` follows a closing quote"},
      {"key,value\na;1\n", "f:2: the row has only one cell"},
      {"key,value\n,1\n", "f:2: the key is empty"},
      {"key,value\na,Z\xfcrich\n", "f:2: the text is not UTF-8"},
      {"key,value,ttl\na,1,30\n", "f:2: ttl: `30` is not a duration"},
      {"key,value,expires_at\na,1,1800000000\n", "f:2: expires_at: `1800000000` is not a date"},
      {"key,value,value_base64\na,1,AA==\n", "f:2: the row has both"},
      {"key,value\n" + std::string(16'385, 'k') + ",1", "f:2: the key has 16385 bytes"},
      {"key,value\n" + std::string(20'000, ','), "f:2: the row has more than 16384 cells"},
      {"\n{\"key\":\"a\"}", "f:2: the row has no value"},
      {R"({"key":"a","value":)", "f:1: the line ends within its JSON"},
      {R"({"key":"a","value":"1"},)", "f:1: invalid JSON at byte 24"},
      {R"({"key":"a","key":"b"})", "f:1: the row has `key` twice"},
      {R"({"key":"a","value_base64":"?"})", "f:1: value_base64: `?` is not base64"},
      {R"({"key":"YQ==","key_text":"a"})", "f:1: `key_text` belongs to the output"},
      {R"([{"key":"a","value":"1"})", "f:1: the input ends within its JSON"},
      {R"([{"key":"a","value":"1"},])", "f:1: invalid JSON: expected a value"},
      {R"([{"key":"a","value":"1"} {}])", "f:1: invalid JSON: expected `,`"},
      {R"([] {"key":"a","value":"1"})", "f:1: expected another JSON array"},
      {"[\r\n\r\n{\"key\":\"a\"}]", "f:3: the row has no value"},
      {R"({"header":{"cluster_id":1},"kvs":[])", "f:1: the input ends within its JSON"},
      {"PK\x03\x04", "f is a workbook"},
      {std::string("\0\0\0\0\0\0\0\0\4\0\0\0\0\0\0\0\xed\xda\x0c\xed", 20),
       "f is an etcd snapshot"},
  };
  for (const auto& [file, expected] : cases) {
    EXPECT_EQ(ParseFileText(file).error.substr(0, expected.size()), expected);
  }
}

TEST(TextSource, AnInterruptJustBeforeAReadIsNotLost) {
  int ends[2];
  ASSERT_EQ(pipe2(ends, O_NONBLOCK), 0);
  const Interrupt interrupt(Interrupt::BlockedCalls::kFail);
  ASSERT_EQ(raise(SIGINT), 0);
  TextSource source(ends[0], "f", /*windows_1252=*/false);
  EXPECT_EQ(ReasonOf(source.Next().status()), Reason::kCancelled);
  for (const int end : ends) close(end);
}

}  // namespace
}  // namespace flotilla::kvctl
