// RecordReader: parses the rows of a JSON or CSV file, one at a time, in bounded memory.
// docs/import.md describes what it accepts. Not thread-safe.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <string_view>

#include "base/status.h"
#include "cmd/kvctl/transfer/record.h"
#include "cmd/kvctl/transfer/text_source.h"

namespace flotilla::kvctl {

struct RecordReaderOptions {
  // If it is unset, the first line that is not blank decides.
  std::optional<FileFormat> format = {};
  // False: the input is CSV with the two columns key and value, and has no header.
  bool header = true;
  // Whether `key` and `value` are hexadecimal.
  bool hex = false;
  // The time since the Unix epoch, which bounds `expires_at`.
  std::chrono::milliseconds now{0};
  // The unit of a `ttl` that is a bare number, such as "s". Without it, those are refused.
  std::string ttl_unit = {};
  // Receives a bounded number of warnings, each with its position.
  std::function<void(std::string_view)> warn = [](std::string_view) {};
};

class RecordReader {
 public:
  // `source` must outlive the reader.
  static StatusOr<std::unique_ptr<RecordReader>> Open(TextSource& source,
                                                      const RecordReaderOptions& options);

  virtual ~RecordReader() = default;

  // Returns the next row, or nothing at the end. An error names the file and the line.
  virtual StatusOr<std::optional<Record>> Next() = 0;
  // Whether the error of the last Next() concerned only its row. After any other error, the reader
  // must not be used.
  virtual bool can_continue() const = 0;
};

// Returns BAD_REQUEST, with the position, unless the current line of `source` is valid UTF-8.
Status CheckLineEncoding(const TextSource& source);
// The same for a text that starts at that line.
Status CheckEncoding(const TextSource& source, std::string_view text, std::uint64_t line_number);

}  // namespace flotilla::kvctl
