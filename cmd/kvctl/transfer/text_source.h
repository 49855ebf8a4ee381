// TextSource: the lines of a file or pipe of any size, converted to UTF-8. Not thread-safe.
//
// It recognizes the same encodings and line ends as LineReader in base/text_input.h. Unlike that
// reader, it reads in blocks, bounds the length of a line and reports each line's end.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/status.h"

namespace flotilla::kvctl {

// Holds the largest key and value even if JSON spends six characters on each byte.
inline constexpr std::size_t kSourceLineBytesMax = 49 << 20;

class TextSource {
 public:
  // Reads from the current offset of `descriptor`, which the caller owns. Messages call the input
  // `name`. With `windows_1252`, input without a byte order mark is in that code page.
  TextSource(int descriptor, std::string name, bool windows_1252);

  // Advances to the next line. Returns false at the end of the input. Errors name their position;
  // the reason is CANCELLED if the user has interrupted the command.
  StatusOr<bool> Next();
  // Before the first line: returns the start of the text, at least `size` bytes if it has them.
  StatusOr<std::string_view> Peek(std::size_t size);
  // Instead of Next(): returns the next piece of the text, which is empty only at the end. It is
  // valid until the next call. `line_number` is the caller's count, for errors.
  StatusOr<std::string_view> NextBlock(std::uint64_t line_number);
  // Makes the next call of Next() return the current line again.
  void Repeat() { repeat_ = true; }

  // The current line without its end. It is valid until the next call of Next().
  std::string_view line() const { return line_; }
  // LF, CRLF or CR; empty if the input ended without one.
  std::string_view line_end() const { return line_end_; }
  std::uint64_t line_number() const { return line_number_; }
  std::uint64_t bytes_read() const { return bytes_read_; }
  const std::string& name() const { return name_; }

  // Returns "NAME:LINE".
  std::string Position(std::uint64_t line_number) const;

 private:
  enum class Encoding : std::uint8_t { kUnknown, kUtf8, kWindows1252, kUtf16, kUtf32 };

  // Replaces `text_` with the next block, which is empty only at the end of the input.
  Status Refill();
  Status DetectEncoding();
  // Moves the complete characters of `raw_` to `text_`.
  void Decode();
  void DecodeWide();

  const int descriptor_;
  const std::string name_;
  const bool windows_1252_;
  Encoding encoding_ = Encoding::kUnknown;
  bool big_endian_ = false;
  bool ended_ = false;      // read() has reported the end.
  bool malformed_ = false;  // `raw_` starts with an invalid character.
  bool repeat_ = false;
  std::string raw_;   // Bytes that are not decoded yet.
  std::string text_;  // Decoded text, consumed up to `offset_`.
  std::size_t offset_ = 0;
  std::string line_;
  std::string_view line_end_;
  std::uint64_t line_number_ = 0;
  std::uint64_t bytes_read_ = 0;
};

// Removes byte order marks from the start of a line, and the end-of-file mark of DOS. Any line can
// have them, because files get concatenated.
std::string_view WithoutFileMarks(std::string_view line);

}  // namespace flotilla::kvctl
