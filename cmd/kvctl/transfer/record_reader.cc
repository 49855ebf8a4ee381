#include "cmd/kvctl/transfer/record_reader.h"

#include <fmt/format.h>

#include "base/text_input.h"
#include "client/internal/wire/utf8.h"
#include "cmd/kvctl/transfer/csv_reader.h"
#include "cmd/kvctl/transfer/json_lines_reader.h"

namespace flotilla::kvctl {
namespace {

StatusOr<FileFormat> DetectFileFormat(TextSource& source) {
  for (;;) {
    ASSIGN_OR_RETURN(const bool more, source.Next());
    if (!more) return FileFormat::kJsonLines;
    const std::string_view line = TrimSpace(WithoutFileMarks(source.line()));
    if (line.empty()) continue;
    source.Repeat();
    const bool json = line.starts_with('{') || line.starts_with("[{") || line == "[";
    return json ? FileFormat::kJsonLines : FileFormat::kCsv;
  }
}

}  // namespace

StatusOr<std::unique_ptr<RecordReader>> RecordReader::Open(TextSource& source,
                                                           const RecordReaderOptions& options) {
  std::optional<FileFormat> format = options.header ? options.format : FileFormat::kCsv;
  if (!format) {
    ASSIGN_OR_RETURN(format, DetectFileFormat(source));
  }
  if (format == FileFormat::kCsv) return OpenCsvReader(source, options);
  return OpenJsonLinesReader(source, options);
}

Status CheckLineEncoding(const TextSource& source) {
  const std::string_view line = source.line();
  unsigned bits = 0;
  for (const char c : line) bits |= static_cast<unsigned char>(c);
  if (bits < 0x80 || client::IsUtf8(line)) return absl::OkStatus();
  return Error(Reason::kBadRequest,
               fmt::format("{}: the text is not UTF-8: save it as UTF-8, or pass --encoding "
                           "windows-1252 if it is in that code page or in Latin-1",
                           source.Position(source.line_number())));
}

}  // namespace flotilla::kvctl
