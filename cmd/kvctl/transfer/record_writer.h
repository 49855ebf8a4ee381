// RecordWriter: formats rows as JSON Lines or CSV, in the forms that RecordReader reads back.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "cmd/kvctl/transfer/record.h"

namespace flotilla::kvctl {

class RecordWriter {
 public:
  // With `hex`, `key` and `value` are hexadecimal.
  RecordWriter(FileFormat format, bool hex) : format_(format), hex_(hex) {}

  // What precedes the first row. Excel needs the byte order mark to read CSV as UTF-8.
  std::string Header(bool byte_order_mark) const;
  // Appends one row and its line end to `out`. The record's `ttl` is not written.
  void Append(const Record& record, std::string& out);

  // The number of CSV cells so far that Excel would cut off.
  std::uint64_t long_cells() const { return long_cells_; }

 private:
  void AppendJsonLine(std::string_view key, std::string_view value, std::string_view expires_at,
                      std::string& out) const;
  void AppendCsvLine(std::string_view key, std::string_view value, std::string_view expires_at,
                     std::string& out);
  void AppendCell(std::string_view cell, std::string& out);

  const FileFormat format_;
  const bool hex_;
  std::uint64_t long_cells_ = 0;
};

}  // namespace flotilla::kvctl
