#include "cmd/kvctl/transfer/csv_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/text_input.h"
#include "cmd/kvctl/output/text.h"
#include "cmd/kvctl/transfer/spreadsheet.h"

namespace flotilla::kvctl {
namespace {

constexpr char kCsvSeparators[] = {',', ';', '\t', '|'};
constexpr std::size_t kCsvColumnsMax = 16'384;  // As in Excel.
constexpr std::uint64_t kCsvTitleLinesMax = 20;
// Holds the largest value in hexadecimal.
constexpr std::size_t kCsvQuotedBytesMax = 17 << 20;

struct CsvCell {
  std::string text;
  bool quoted = false;
};

struct CsvDialect {
  char separator = ',';
  // Spaces around unquoted cells are padding and not data, as in `key, value`.
  bool padded = false;
};

// Splits the lines of one row into cells.
class CsvRow {
 public:
  explicit CsvRow(CsvDialect dialect) : dialect_(dialect) {}

  // Consumes a line. If open() is then true, the row continues on the next line.
  Status AddLine(std::string_view line, std::string_view line_end) {
    for (;;) {
      if (!open_) RETURN_IF_ERROR(StartCell(line));
      if (open_) {
        TakeQuoted(line, line_end);
        if (open_) return absl::OkStatus();
      }
      const std::size_t end = line.find(dialect_.separator);
      const std::string_view text = line.substr(0, end);
      if (!cells_.back().quoted) {
        cells_.back().text = dialect_.padded ? TrimSpace(text) : text;
      } else if (!TrimSpace(text).empty()) {
        return Error(Reason::kBadRequest,
                     fmt::format("`{}` follows a closing quote: close every quoted cell, and write "
                                 "a quote inside one as \"\"",
                                 ExcerptOf(text)));
      }
      if (end == line.npos) return absl::OkStatus();
      line.remove_prefix(end + 1);
    }
  }

  bool open() const { return open_; }
  std::vector<CsvCell>& cells() { return cells_; }

  bool IsBlank() const {
    return std::ranges::all_of(cells_, [](const CsvCell& cell) {
      return cell.quoted ? cell.text.empty() : TrimSpace(cell.text).empty();
    });
  }

 private:
  Status StartCell(std::string_view& line) {
    if (cells_.size() == kCsvColumnsMax) {
      return Error(Reason::kBadRequest,
                   fmt::format("the row has more than {} cells", kCsvColumnsMax));
    }
    const std::size_t start = dialect_.padded ? line.find_first_not_of(' ') : 0;
    open_ = start < line.size() && line[start] == '"';
    if (open_) line.remove_prefix(start + 1);
    cells_.emplace_back().quoted = open_;
    return absl::OkStatus();
  }

  void TakeQuoted(std::string_view& line, std::string_view line_end) {
    std::string& text = cells_.back().text;
    for (std::size_t quote = line.find('"'); quote != line.npos; quote = line.find('"')) {
      text.append(line.substr(0, quote));
      line.remove_prefix(quote + 1);
      open_ = line.starts_with('"');
      if (!open_) return;
      text.push_back('"');
      line.remove_prefix(1);
    }
    text.append(line).append(line_end);
  }

  const CsvDialect dialect_;
  std::vector<CsvCell> cells_;
  bool open_ = false;  // The last cell lacks its closing quote.
};

// Returns no cells unless `line` is a whole row that is not blank.
std::vector<CsvCell> SplitCsvLine(std::string_view line, CsvDialect dialect) {
  CsvRow row(dialect);
  if (!row.AddLine(line, "").ok() || row.open() || row.IsBlank()) return {};
  return std::move(row.cells());
}

bool IsCsvHeader(const std::vector<CsvCell>& cells) {
  bool key = false;
  bool value = false;
  for (const CsvCell& cell : cells) {
    const std::optional<RecordField> field = RecordFieldNamed(cell.text);
    key |= field == RecordField::kKey || field == RecordField::kKeyBase64;
    value |= field == RecordField::kValue || field == RecordField::kValueBase64;
  }
  return key && value;
}

class CsvReader final : public RecordReader {
 public:
  CsvReader(TextSource& source, RecordReaderOptions options)
      : source_(source), options_(std::move(options)) {}

  // Determines the dialect and the columns.
  Status Start() {
    std::uint64_t titles = 0;
    std::uint64_t first_line = 0;
    std::string first_text;
    while (titles <= kCsvTitleLinesMax) {
      ASSIGN_OR_RETURN(const bool more, source_.Next());
      if (!more) break;
      row_line_ = source_.line_number();
      const std::string_view line = WithoutFileMarks(source_.line());
      if (line.find_first_not_of(",;\t| \"") == line.npos) continue;
      if (line.size() == 5 && ToLowerAscii(line).starts_with("sep=")) continue;  // For Excel.
      if (!options_.header) return StartWithoutHeader(line);
      ASSIGN_OR_RETURN(const bool found, TakeHeader(line));
      if (found) {
        if (titles == 0) return absl::OkStatus();
        options_.warn(fmt::format("{}: skipped {} {} above the header, starting with `{}`",
                                  source_.Position(first_line), titles,
                                  titles == 1 ? "line" : "lines", first_text));
        return absl::OkStatus();
      }
      if (titles++ > 0) continue;
      first_line = row_line_;
      first_text = ExcerptOf(line);
    }
    if (titles == 0) return absl::OkStatus();
    row_line_ = first_line;
    return Mistake(fmt::format(
        "expected a CSV header with the columns `key` and `value`, but found `{}`: name the "
        "columns, or pass --no-header if each row is a key and a value",
        first_text));
  }

  StatusOr<std::optional<Record>> Next() override {
    can_continue_ = false;
    for (;;) {
      CsvRow row(dialect_);
      ASSIGN_OR_RETURN(const bool more, ReadRow(row));
      if (!more) return std::nullopt;
      if (row.IsBlank()) continue;
      if (RepeatsHeader(row.cells())) {
        WarnOnce("skipped a repetition of the header");
        continue;
      }
      StatusOr<Record> record = ToRecord(row.cells());
      can_continue_ = true;
      if (!record.ok()) return AtRow(record.status());
      record->line = row_line_;
      return *std::move(record);
    }
  }

  bool can_continue() const override { return can_continue_; }

 private:
  Status AtRow(const Status& status) const { return Annotate(status, source_.Position(row_line_)); }
  Status Mistake(std::string_view text) const { return AtRow(Error(Reason::kBadRequest, text)); }
  void Warn(std::string_view text) const {
    options_.warn(fmt::format("{}: {}", source_.Position(row_line_), text));
  }
  void WarnOnce(const char* text) {
    if (warned_.insert(text).second) Warn(text);
  }

  Status StartWithoutHeader(std::string_view line) {
    int fitting = 0;
    for (const char separator : kCsvSeparators) {
      CsvRow row({.separator = separator});
      if (!row.AddLine(line, "").ok() || row.cells().size() != 2) continue;
      dialect_.separator = separator;
      ++fitting;
    }
    if (fitting != 1) {
      return Mistake(
          fmt::format("cannot tell the key from the value in `{}`: add a header such as "
                      "`key,value`, and omit --no-header",
                      ExcerptOf(line)));
    }
    columns_ = {RecordField::kKey, RecordField::kValue};
    source_.Repeat();
    return absl::OkStatus();
  }

  // Returns false if `line` is no header.
  StatusOr<bool> TakeHeader(std::string_view line) {
    for (const char separator : kCsvSeparators) {
      std::vector<CsvCell> cells = SplitCsvLine(line, {.separator = separator, .padded = true});
      if (!IsCsvHeader(cells)) continue;
      const bool padded = line.find(std::string{separator, ' '}) != line.npos ||
                          line.find(std::string{' ', separator}) != line.npos;
      dialect_ = {.separator = separator, .padded = padded};
      while (cells.back().text.empty()) cells.pop_back();
      RETURN_IF_ERROR(NameColumns(cells));
      return true;
    }
    return false;
  }

  Status NameColumns(const std::vector<CsvCell>& cells) {
    std::string ignored;
    for (const CsvCell& cell : cells) {
      const std::optional<RecordField> field = RecordFieldNamed(cell.text);
      if (!field) {
        if (const Status status = CheckIgnorableField(cell.text); !status.ok()) {
          return AtRow(status);
        }
        if (ignored.size() < 200) {
          ignored += fmt::format("{}`{}`", ignored.empty() ? "" : ", ", ExcerptOf(cell.text));
        }
      } else if (std::ranges::contains(columns_, field)) {
        return Mistake(fmt::format("the header has two columns `{}`", ExcerptOf(cell.text)));
      }
      columns_.push_back(field);
      header_.push_back(cell.text);
    }
    if (!ignored.empty()) Warn("ignoring unknown columns: " + ignored);
    return absl::OkStatus();
  }

  // Returns false at the end of the input.
  StatusOr<bool> ReadRow(CsvRow& row) {
    std::size_t bytes = 0;
    do {
      ASSIGN_OR_RETURN(const bool more, source_.Next());
      if (!more) {
        if (!row.open()) return false;
        return Mistake("a quoted cell is not closed: add the closing quote");
      }
      if (!row.open()) row_line_ = source_.line_number();
      RETURN_IF_ERROR(CheckLineEncoding(source_));
      const std::string_view line = row.open() ? source_.line() : WithoutFileMarks(source_.line());
      if (const Status status = row.AddLine(line, source_.line_end()); !status.ok()) {
        return AtRow(status);
      }
      bytes += line.size() + source_.line_end().size();
      if (row.open() &&
          (row.cells().back().text.size() > kCsvQuotedBytesMax || bytes > kSourceLineBytesMax)) {
        return AtRow(Error(Reason::kValueTooLarge,
                           fmt::format("the row is still inside quotes after {}: a closing quote "
                                       "is missing, or the value is too large",
                                       HumanBytes(bytes))));
      }
    } while (row.open());
    return true;
  }

  // Concatenated files repeat their header.
  bool RepeatsHeader(const std::vector<CsvCell>& cells) const {
    if (header_.empty() || cells.size() < header_.size()) return false;
    for (std::size_t i = 0; i < header_.size(); ++i) {
      if (cells[i].text != header_[i]) return false;
    }
    return true;
  }

  StatusOr<Record> ToRecord(std::vector<CsvCell>& cells) {
    RecordFields fields;
    for (std::size_t i = 0; i < cells.size(); ++i) {
      std::string& text = cells[i].text;
      if (i >= columns_.size()) {
        if (TrimSpace(text).empty()) continue;
        return Error(Reason::kBadRequest,
                     fmt::format("the row has more than {} cells, and `{}` has no column: put "
                                 "quotes around a cell that contains `{}`",
                                 columns_.size(), ExcerptOf(text),
                                 Escape(std::string(1, dialect_.separator))));
      }
      if (!columns_[i]) continue;
      if (columns_[i] == RecordField::kKey || columns_[i] == RecordField::kValue) Review(cells[i]);
      Unprotect(text, cells[i].quoted);
      fields[*columns_[i]] = std::move(text);
    }
    if (cells.size() == 1) {
      return Error(
          Reason::kBadRequest,
          fmt::format("the row has only one cell: separate the key and the value with `{}`",
                      Escape(std::string(1, dialect_.separator))));
    }
    return std::move(fields).ToRecord(options_.hex, options_.now, options_.ttl_unit);
  }

  // Removes the apostrophe of an export. In another file, it may be part of the data.
  void Unprotect(std::string& cell, bool quoted) {
    if (!cell.starts_with('\'') || !NeedsApostrophe(cell)) return;
    const bool exported = std::ranges::contains(header_, "key_base64") &&
                          std::ranges::contains(header_, "value_base64");
    const bool enclosed = cell.ends_with('\'') && !cell.starts_with("''");
    if (enclosed && !exported) return;
    RemoveApostrophe(cell);
    if (exported && (quoted || !enclosed)) return;
    WarnOnce(
        "removed the apostrophe that protects a cell from spreadsheets; write two to keep one");
  }

  // Warns about a key or value that is valid but probably not intended.
  void Review(const CsvCell& cell) {
    if (!cell.quoted && TrimSpace(cell.text).size() != cell.text.size()) {
      WarnOnce("a cell starts or ends with white space, which is imported with it");
    }
    if (LooksRounded(cell.text)) {
      WarnOnce("a number in scientific notation is imported as it is; did a spreadsheet round it?");
    }
  }

  TextSource& source_;
  const RecordReaderOptions options_;
  CsvDialect dialect_;
  std::vector<std::string> header_;
  std::vector<std::optional<RecordField>> columns_;  // An ignored column is unset.
  std::uint64_t row_line_ = 0;                       // Where the current row starts.
  std::set<std::string_view> warned_;
  bool can_continue_ = false;
};

}  // namespace

StatusOr<std::unique_ptr<RecordReader>> OpenCsvReader(TextSource& source,
                                                      const RecordReaderOptions& options) {
  auto reader = std::make_unique<CsvReader>(source, options);
  RETURN_IF_ERROR(reader->Start());
  return reader;
}

}  // namespace flotilla::kvctl
