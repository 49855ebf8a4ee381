// JsonScanner: finds the end of the first JSON object in text that arrives in pieces. It checks
// nothing else, so a parser has to follow. No I/O.
#pragma once

#include <cstddef>
#include <optional>
#include <string_view>
#include <utility>

namespace flotilla {

class JsonScanner {
 public:
  // `text` is all that has arrived. Returns the length up to the object's end, and then starts
  // over. Anything but an object ends with its first letter.
  std::optional<std::size_t> FindEnd(std::string_view text) {
    while (scanned_ < text.size()) {
      const char letter = text[scanned_++];
      if (in_string_) {
        in_string_ = escaped_ || letter != '"';
        escaped_ = !escaped_ && letter == '\\';
      } else if (letter == '{' || letter == '}') {
        depth_ += letter == '{' ? 1 : -1;
      } else if (kSpace.contains(letter)) {
        continue;
      } else {
        in_string_ = letter == '"';
      }
      if (depth_ <= 0) return std::exchange(*this, {}).scanned_;
    }
    return std::nullopt;
  }

 private:
  static constexpr std::string_view kSpace = " \t\r\n";

  // The state after the first `scanned_` bytes.
  std::size_t scanned_ = 0;
  int depth_ = 0;
  bool in_string_ = false;
  bool escaped_ = false;
};

}  // namespace flotilla
