#include "cmd/kvctl/transfer/json_reader.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/text_input.h"
#include "cmd/kvctl/transfer/flat_json_row.h"
#include "cmd/kvctl/transfer/json_splitter.h"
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
    return Refuse(fmt::format("the row is a JSON array: {}", kOneObjectPerLine));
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

// Converts JSON objects to records, and gives each warning once.
class JsonRowParser {
 public:
  JsonRowParser(const TextSource& source, RecordReaderOptions options)
      : source_(source), options_(std::move(options)) {}

  StatusOr<std::optional<Record>> Parse(std::string_view row, std::uint64_t line, bool from_etcd) {
    line_ = line;
    StatusOr<Record> record = ToRecord(row, from_etcd);
    if (!record.ok()) return Annotate(record.status(), source_.Position(line));
    record->line = line;
    return *std::move(record);
  }

  void WarnOnce(const std::string& text) {
    if (warned_.insert(text).second) options_.warn(source_.Position(line_) + ": " + text);
  }

 private:
  StatusOr<RecordFields> FieldsOf(std::string_view row, bool from_etcd) {
    if (std::optional<RecordFields> fields = ParseFlatJsonRow(row)) return *std::move(fields);
    // The library would take a NUL for the end of the line.
    if (row.contains('\0')) {
      return Error(Reason::kBadRequest, "invalid JSON: the line contains a NUL byte");
    }
    JsonLineHandler handler(row);
    if (!nlohmann::json::sax_parse(row.begin(), row.end(), &handler)) return handler.status();
    for (const std::string& name : handler.ignored()) {
      if (from_etcd && name == "lease") {
        WarnOnce("keys with a lease are imported as permanent keys; --from-etcd copies leases");
      } else if (!from_etcd && warned_.size() < kIgnoredMembersMax) {
        WarnOnce(fmt::format("ignoring the unknown field `{}`", name));
      }
    }
    return std::move(handler.fields());
  }

  StatusOr<Record> ToRecord(std::string_view row, bool from_etcd) {
    using enum RecordField;
    ASSIGN_OR_RETURN(RecordFields fields, FieldsOf(row, from_etcd));
    if (from_etcd) {
      if (!fields[kValue]) WarnOnce("a key gets an empty value; was etcdctl run with --keys-only?");
      fields[kKeyBase64] = std::exchange(fields[kKey], std::nullopt);
      fields[kValueBase64] = std::exchange(fields[kValue], std::nullopt).value_or("");
    }
    return std::move(fields).ToRecord(options_.hex, options_.now, options_.ttl_unit);
  }

  const TextSource& source_;
  const RecordReaderOptions options_;
  std::uint64_t line_ = 1;
  std::set<std::string> warned_;
};

class JsonDocumentReader final : public RecordReader {
 public:
  JsonDocumentReader(TextSource& source, RecordReaderOptions options)
      : source_(source), rows_(source), parser_(source, std::move(options)) {}

  StatusOr<std::optional<Record>> Next() override {
    can_continue_ = false;
    ASSIGN_OR_RETURN(const bool more, rows_.Next());
    if (rows_.incomplete()) parser_.WarnOnce("etcd has more keys: run etcdctl without --limit");
    if (!more) return std::nullopt;
    RETURN_IF_ERROR(CheckEncoding(source_, rows_.row(), rows_.row_line()));
    can_continue_ = true;
    return parser_.Parse(rows_.row(), rows_.row_line(), rows_.from_etcd());
  }

  bool can_continue() const override { return can_continue_; }

 private:
  const TextSource& source_;
  JsonSplitter rows_;
  JsonRowParser parser_;
  bool can_continue_ = false;
};

class JsonLinesReader final : public RecordReader {
 public:
  JsonLinesReader(TextSource& source, RecordReaderOptions options)
      : source_(source), parser_(source, std::move(options)) {}

  StatusOr<std::optional<Record>> Next() override {
    can_continue_ = false;
    for (;;) {
      ASSIGN_OR_RETURN(const bool more, source_.Next());
      if (!more) return std::nullopt;
      const std::string_view line = TrimSpace(WithoutFileMarks(source_.line()));
      if (line.empty()) continue;
      auto record = parser_.Parse(line, source_.line_number(), /*from_etcd=*/false);
      if (!record.ok()) RETURN_IF_ERROR(CheckLineEncoding(source_));
      can_continue_ = true;
      return record;
    }
  }

  bool can_continue() const override { return can_continue_; }

 private:
  TextSource& source_;
  JsonRowParser parser_;
  bool can_continue_ = false;
};

}  // namespace

std::unique_ptr<RecordReader> OpenJsonDocumentReader(TextSource& source,
                                                     const RecordReaderOptions& options) {
  return std::make_unique<JsonDocumentReader>(source, options);
}

std::unique_ptr<RecordReader> OpenJsonLinesReader(TextSource& source,
                                                  const RecordReaderOptions& options) {
  return std::make_unique<JsonLinesReader>(source, options);
}

}  // namespace flotilla::kvctl
