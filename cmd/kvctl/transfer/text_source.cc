#include "cmd/kvctl/transfer/text_source.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "base/text_input.h"
#include "cmd/kvctl/cli/interrupt.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

constexpr std::size_t kSourceBlockBytes = 64 << 10;

// The characters of bytes 0x80 to 0x9f. All other bytes are their own code points.
constexpr char16_t kWindows1252[] = {0x20ac, 0x81,   0x201a, 0x192,  0x201e, 0x2026, 0x2020, 0x2021,
                                     0x2c6,  0x2030, 0x160,  0x2039, 0x152,  0x8d,   0x17d,  0x8f,
                                     0x90,   0x2018, 0x2019, 0x201c, 0x201d, 0x2022, 0x2013, 0x2014,
                                     0x2dc,  0x2122, 0x161,  0x203a, 0x153,  0x9d,   0x17e,  0x178};

constexpr char kSaveAsCsv[] = "is a workbook or an archive: save the sheet as CSV, or unpack it";
constexpr char kDecompress[] = "is compressed: decompress it, or pipe it into `kvctl import -`";
constexpr std::pair<std::string_view, std::string_view> kBinarySignatures[] = {
    {"PK\x03\x04", kSaveAsCsv},
    {"\xd0\xcf\x11\xe0", kSaveAsCsv},
    {"\x1f\x8b", kDecompress},
    {"\x28\xb5\x2f\xfd", kDecompress},
    {"\xfd\x37zX", kDecompress},
    {{"\0\0\0\0\0\0\0\0\4\0\0\0\0\0\0\0\xed\xda\x0c\xed", 20},
     "is an etcd snapshot: pass it with --from-etcd-snapshot"}};

}  // namespace

TextSource::TextSource(int descriptor, std::string name, bool windows_1252)
    : descriptor_(descriptor), name_(std::move(name)), windows_1252_(windows_1252) {}

std::string TextSource::Position(std::uint64_t line_number) const {
  return fmt::format("{}:{}", name_, line_number);
}

StatusOr<bool> TextSource::Next() {
  if (std::exchange(repeat_, false)) return true;
  line_.clear();
  line_end_ = "";
  ++line_number_;
  for (;;) {
    if (offset_ == text_.size()) RETURN_IF_ERROR(Refill());
    if (text_.empty()) return !line_.empty();
    std::string_view part = std::string_view(text_).substr(offset_);
    part = part.substr(0, part.find('\n'));
    part = part.substr(0, part.find('\r'));
    if (line_.size() + part.size() > kSourceLineBytesMax) {
      return Error(Reason::kValueTooLarge,
                   fmt::format("{}: the line is longer than {}, which no valid row needs",
                               Position(line_number_), HumanBytes(kSourceLineBytesMax)));
    }
    line_.append(part);
    offset_ += part.size();
    if (offset_ < text_.size()) break;
  }
  line_end_ = "\n";
  if (text_[offset_++] == '\n') return true;
  if (offset_ == text_.size()) RETURN_IF_ERROR(Refill());
  const bool line_feed = offset_ < text_.size() && text_[offset_] == '\n';
  if (line_feed) ++offset_;
  line_end_ = line_feed ? "\r\n" : "\r";
  return true;
}

StatusOr<std::string_view> TextSource::Peek(std::size_t size) {
  while (text_.size() < size && !ended_ && !malformed_) {
    const std::string start = text_;
    const Status read = Refill();
    text_.insert(0, start);
    // An invalid character is reported when its line is read.
    if (!malformed_ && (!ended_ || encoding_ == Encoding::kUnknown)) RETURN_IF_ERROR(read);
  }
  return std::string_view(text_);
}

StatusOr<std::string_view> TextSource::NextBlock(std::uint64_t line_number) {
  line_number_ = line_number;
  if (offset_ == text_.size()) RETURN_IF_ERROR(Refill());
  return std::string_view(text_).substr(std::exchange(offset_, text_.size()));
}

Status TextSource::Refill() {
  text_.clear();
  offset_ = 0;
  while (text_.empty()) {
    if (malformed_ || (ended_ && !raw_.empty())) {
      return Error(Reason::kBadRequest,
                   fmt::format("{}: the UTF-{} text has an invalid or incomplete character: save "
                               "it again, as UTF-8",
                               Position(line_number_), encoding_ == Encoding::kUtf16 ? 16 : 32));
    }
    if (ended_) break;
    if (!Interrupt::AwaitInput(descriptor_)) return Error(Reason::kCancelled, "interrupted");
    const std::size_t kept = raw_.size();
    raw_.resize(kept + kSourceBlockBytes);
    const ssize_t count = read(descriptor_, raw_.data() + kept, kSourceBlockBytes);
    if (count < 0) {
      if (errno == EINTR) return Error(Reason::kCancelled, "interrupted");
      return Error(Reason::kBadRequest,
                   fmt::format("cannot read {}: {}", name_, std::strerror(errno)));
    }
    raw_.resize(kept + static_cast<std::size_t>(count));
    bytes_read_ += static_cast<std::uint64_t>(count);
    ended_ = count == 0;
    if (encoding_ == Encoding::kUnknown) {
      if (raw_.size() < 4 && !ended_) continue;
      RETURN_IF_ERROR(DetectEncoding());
    }
    Decode();
  }
  return absl::OkStatus();
}

Status TextSource::DetectEncoding() {
  using std::string_view_literals::operator""sv;
  for (const auto& [signature, problem] : kBinarySignatures) {
    if (raw_.starts_with(signature)) {
      return Error(Reason::kBadRequest, fmt::format("{} {}", name_, problem));
    }
  }
  if (raw_.starts_with("\xff\xfe\0\0"sv) || raw_.starts_with("\0\0\xfe\xff"sv)) {
    encoding_ = Encoding::kUtf32;
  } else if (raw_.starts_with("\xff\xfe") || raw_.starts_with("\xfe\xff") ||
             (raw_.size() >= 2 && (raw_[0] == '\0') != (raw_[1] == '\0'))) {
    encoding_ = Encoding::kUtf16;
  } else if (windows_1252_ && !raw_.starts_with("\xef\xbb\xbf")) {
    encoding_ = Encoding::kWindows1252;
  } else {
    encoding_ = Encoding::kUtf8;
  }
  big_endian_ = raw_.starts_with('\0') || raw_.starts_with('\xfe');
  return absl::OkStatus();
}

void TextSource::Decode() {
  if (encoding_ == Encoding::kUtf8) {
    text_.swap(raw_);
  } else if (encoding_ == Encoding::kWindows1252) {
    for (const char c : raw_) {
      const std::uint32_t byte = static_cast<unsigned char>(c);
      AppendUtf8(byte >= 0x80 && byte < 0xa0 ? kWindows1252[byte - 0x80] : byte, text_);
    }
    raw_.clear();
  } else {
    DecodeWide();
  }
}

void TextSource::DecodeWide() {
  const std::size_t width = encoding_ == Encoding::kUtf16 ? 2 : 4;
  const auto unit_at = [&](std::size_t at) {
    std::uint32_t unit = 0;
    for (std::size_t i = 0; i < width; ++i) {
      unit = unit << 8 | static_cast<unsigned char>(raw_[at + (big_endian_ ? i : width - 1 - i)]);
    }
    return unit;
  };
  std::size_t at = 0;
  while (at + width <= raw_.size()) {
    std::uint32_t code = unit_at(at);
    std::size_t length = width;
    if (width == 2 && code >= 0xd800 && code < 0xdc00) {
      length = 4;
      if (at + length > raw_.size()) break;
      const std::uint32_t low = unit_at(at + 2);
      if (low >= 0xdc00 && low < 0xe000) code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
    }
    malformed_ = (code >= 0xd800 && code < 0xe000) || code > 0x10ffff;
    if (malformed_) break;
    AppendUtf8(code, text_);
    at += length;
  }
  raw_.erase(0, at);
}

std::string_view WithoutFileMarks(std::string_view line) {
  while (line.starts_with("\xef\xbb\xbf")) line.remove_prefix(3);
  return line == "\x1a" ? std::string_view() : line;
}

}  // namespace flotilla::kvctl
