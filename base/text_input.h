// Text as editors and other operating systems save it: encodings, line ends and white space.
#pragma once

#include <cstdint>
#include <istream>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace flotilla {

// Removes ASCII white space and no-break spaces from both ends.
std::string_view TrimSpace(std::string_view text);

std::string ToLowerAscii(std::string_view text);

// Splits at commas, trims each item and drops the empty ones.
std::vector<std::string> SplitCommaList(std::string_view text);

// The Levenshtein distance in bytes, for suggesting the word that a user meant.
std::size_t EditDistance(std::string_view a, std::string_view b);

// Reads the lines of a stream and converts them to UTF-8. Not thread-safe.
//
// UTF-16 and UTF-32 are recognized by their byte order mark, and UTF-16 also by a first character
// that is ASCII. Any other input passes through byte for byte. A line ends with LF, CRLF or CR.
// The reader consumes nothing beyond the line that it returns, so it can serve a pipe whose writer
// waits for a response to each line.
class LineReader {
 public:
  // `input` must outlive the reader.
  explicit LineReader(std::istream& input) : input_(*input.rdbuf()) {}

  // Returns the next line without its end, or nothing at the end of the input or after an error.
  std::optional<std::string> Next();

  // If the last line was the first to end with a lone CR, takes that CR for data: appends it and
  // the next line to `line` and returns true.
  bool JoinAtCarriageReturn(std::string& line);

  // The number of the last line, from 1.
  int line_number() const { return line_number_; }
  // Why reading has stopped before the end of the input; empty if it has not.
  const std::string& error() const { return error_; }

 private:
  void DetectEncoding();
  // These return nothing at the end of the input or after an error.
  std::optional<unsigned char> TakeByte();
  std::optional<std::uint32_t> TakeUnit();
  std::optional<std::uint32_t> TakeCharacter();
  bool TakeLineFeed();
  // Returns false if the input has ended without adding to `line`.
  bool AppendLine(std::string& line);

  std::streambuf& input_;
  std::string lookahead_;  // bytes that were taken from `input_` and put back
  int unit_bytes_ = 0;     // 0 until the encoding is known
  bool big_endian_ = false;
  bool ended_with_cr_ = false;
  bool cr_ends_lines_ = false;  // an earlier line has ended with a lone CR
  int line_number_ = 0;
  std::string error_;
};

// Appends the UTF-8 encoding of a code point.
void AppendUtf8(std::uint32_t code, std::string& out);

}  // namespace flotilla
