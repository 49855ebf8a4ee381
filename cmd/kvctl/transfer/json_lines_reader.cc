#include "cmd/kvctl/transfer/json_lines_reader.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/text_input.h"
#include "cmd/kvctl/transfer/flat_json_row.h"
#include "kv/types/limits.h"

namespace flotilla::kvctl {
namespace {

constexpr std::size_t kIgnoredMembersMax = 5;
constexpr char kOneObjectPerLine[] =
    "write one object per line, such as {\"key\":\"a\",\"value\":\"1\"}";

// Collects the fields of one line. It builds no tree, so memory is bounded by the line's length,
// and numbers keep their digits. A field that is no string yields its compact JSON text.
class JsonLineHandler final : public nlohmann::json::json_sax_t {
 public:
  explicit JsonLineHandler(std::string_view line) : line_(line) {}

  bool null() override { return depth_ == 1 || AddText("null"); }
  bool boolean(bool value) override { return AddText(value ? "true" : "false"); }
  bool number_integer(std::int64_t value) override { return AddText(std::to_string(value)); }
  bool number_unsigned(std::uint64_t value) override { return AddText(std::to_string(value)); }
  bool number_float(double /*value*/, const std::string& text) override { return AddText(text); }
  bool binary(binary_t& /*value*/) override { return false; }

  bool string(std::string& text) override {
    if (depth_ != 1) return AddText(nlohmann::json(text).dump());
    if (field_) fields_[*field_] = std::move(text);
    return true;
  }

  bool key(std::string& name) override {
    if (depth_ > 1) return AddText(nlohmann::json(name).dump() + ":");
    field_ = RecordFieldNamed(name);
    if (!field_) {
      if (ignored_.size() < kIgnoredMembersMax) ignored_.push_back(ExcerptOf(name));
      status_ = CheckIgnorableField(name);
      return status_.ok();
    }
    return !fields_[*field_] || Refuse(fmt::format("the row has `{}` twice", ExcerptOf(name)));
  }

  bool start_object(std::size_t /*size*/) override { return depth_++ == 0 || Open("{"); }
  bool end_object() override { return --depth_ == 0 || Close('}'); }
  bool start_array(std::size_t /*size*/) override {
    if (depth_++ > 0) return Open("[");
    return Refuse(
        fmt::format("found a JSON array: {}; `jq -c '.[]'` converts an array", kOneObjectPerLine));
  }
  bool end_array() override {
    --depth_;
    return Close(']');
  }

  // The library's message is not used, because it quotes a whole token of any length.
  bool parse_error(std::size_t position, const std::string& /*token*/,
                   const nlohmann::json::exception& /*error*/) override {
    if (position > line_.size()) {
      return Refuse(fmt::format("the line ends within its JSON: {}", kOneObjectPerLine));
    }
    std::size_t start = position > 20 ? position - 20 : 0;
    while (start > 0 && (line_[start] & 0xc0) == 0x80) --start;
    return Refuse(fmt::format("invalid JSON at byte {}, near `{}`: {}", position,
                              ExcerptOf(line_.substr(start)), kOneObjectPerLine));
  }

  const Status& status() const { return status_; }
  RecordFields& fields() { return fields_; }
  const std::vector<std::string>& ignored() const { return ignored_; }

 private:
  bool Refuse(std::string_view message, Reason reason = Reason::kBadRequest) {
    status_ = Error(reason, message);
    return false;
  }

  bool AddText(std::string_view json) {
    if (depth_ == 0) return Refuse(fmt::format("the line is no object: {}", kOneObjectPerLine));
    if (!field_) return true;
    std::optional<std::string>& text = fields_[*field_];
    if (!text) {
      text.emplace();
    } else if (text->back() != '{' && text->back() != '[' && text->back() != ':') {
      text->push_back(',');
    }
    text->append(json);
    return text->size() <= kv::kValueBytesMax ||
           Refuse(fmt::format("the value has more than the {} bytes that are allowed",
                              kv::kValueBytesMax),
                  Reason::kValueTooLarge);
  }

  bool Open(std::string_view bracket) {
    if (field_ && field_ != RecordField::kValue) {
      return Refuse("only `value` may be an object or an array");
    }
    return AddText(bracket);
  }

  bool Close(char bracket) {
    if (field_) fields_[*field_]->push_back(bracket);
    return true;
  }

  const std::string_view line_;
  std::size_t depth_ = 0;
  std::optional<RecordField> field_;  // The current member of the row; unset if it is ignored.
  RecordFields fields_;
  std::vector<std::string> ignored_;
  Status status_;
};

class JsonLinesReader final : public RecordReader {
 public:
  JsonLinesReader(TextSource& source, RecordReaderOptions options)
      : source_(source), options_(std::move(options)) {}

  StatusOr<std::optional<Record>> Next() override {
    can_continue_ = false;
    for (;;) {
      ASSIGN_OR_RETURN(const bool more, source_.Next());
      if (!more) return std::nullopt;
      const std::string_view line = TrimSpace(WithoutFileMarks(source_.line()));
      if (line.empty()) continue;
      StatusOr<Record> record = Parse(line);
      if (!record.ok()) {
        RETURN_IF_ERROR(CheckLineEncoding(source_));
        can_continue_ = true;
        return Annotate(record.status(), source_.Position(source_.line_number()));
      }
      record->line = source_.line_number();
      return *std::move(record);
    }
  }

  bool can_continue() const override { return can_continue_; }

 private:
  StatusOr<Record> Parse(std::string_view line) {
    if (std::optional<RecordFields> fields = ParseFlatJsonRow(line)) {
      return std::move(*fields).ToRecord(options_.hex, options_.now);
    }
    // The library would take a NUL for the end of the line.
    if (line.find('\0') != line.npos) {
      return Error(Reason::kBadRequest, "invalid JSON: the line contains a NUL byte");
    }
    JsonLineHandler handler(line);
    if (!nlohmann::json::sax_parse(line.begin(), line.end(), &handler)) return handler.status();
    for (const std::string& name : handler.ignored()) {
      if (ignored_.size() == kIgnoredMembersMax || !ignored_.insert(name).second) continue;
      options_.warn(fmt::format("{}: ignoring the unknown field `{}`",
                                source_.Position(source_.line_number()), name));
    }
    return std::move(handler.fields()).ToRecord(options_.hex, options_.now);
  }

  TextSource& source_;
  const RecordReaderOptions options_;
  std::set<std::string> ignored_;  // The unknown fields that have had their warning.
  bool can_continue_ = false;
};

}  // namespace

std::unique_ptr<RecordReader> OpenJsonLinesReader(TextSource& source,
                                                  const RecordReaderOptions& options) {
  return std::make_unique<JsonLinesReader>(source, options);
}

}  // namespace flotilla::kvctl
