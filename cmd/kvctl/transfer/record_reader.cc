#include "cmd/kvctl/transfer/record_reader.h"

#include <fmt/format.h>

#include "base/text_input.h"
#include "client/internal/wire/utf8.h"
#include "cmd/kvctl/transfer/csv_reader.h"
#include "cmd/kvctl/transfer/json_reader.h"
#include "cmd/kvctl/transfer/json_splitter.h"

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
  if (format != FileFormat::kCsv) {
    ASSIGN_OR_RETURN(const std::string_view start, source.Peek(64));
    if (JsonSplitter::Recognizes(start)) return OpenJsonDocumentReader(source, options);
  }
  if (!format) {
    ASSIGN_OR_RETURN(format, DetectFileFormat(source));
  }
  if (format == FileFormat::kCsv) return OpenCsvReader(source, options);
  return OpenJsonLinesReader(source, options);
}

Status CheckLineEncoding(const TextSource& source) {
  return CheckEncoding(source, source.line(), source.line_number());
}

Status CheckEncoding(const TextSource& source, std::string_view text, std::uint64_t line_number) {
  unsigned bits = 0;
  for (const char c : text) bits |= static_cast<unsigned char>(c);
  if (bits < 0x80 || client::IsUtf8(text)) return absl::OkStatus();
  return Error(Reason::kBadRequest,
               fmt::format("{}: the text is not UTF-8: save it as UTF-8, or pass --encoding "
                           "windows-1252 if it is in that code page or in Latin-1",
                           source.Position(line_number)));
}

}  // namespace flotilla::kvctl
