#include "cmd/kvctl/transfer/json_splitter.h"

#include <absl/strings/ascii.h>
#include <fmt/format.h>

#include "cmd/kvctl/transfer/record.h"

namespace flotilla::kvctl {
namespace {

bool StartsWithResponseMember(std::string_view text) {
  return text.starts_with(R"("header")") || text.starts_with(R"("kvs")") ||
         text.starts_with(R"("count")") || text.starts_with(R"("more")");
}

}  // namespace

bool JsonSplitter::Recognizes(std::string_view start) {
  std::string compact(WithoutFileMarks(start));
  std::erase_if(compact, absl::ascii_isspace);
  if (compact.starts_with("[{") || compact.starts_with("[]")) return true;
  // A row of JSON Lines may begin with a field of such a name too.
  const std::string_view head = std::string_view(compact).substr(0, compact.find(R"("key)"));
  const bool has_header = head.find(R"("header":{)") < head.find(R"("cluster_id":)") &&
                          head.contains(R"("cluster_id":)");
  return head.starts_with('{') && StartsWithResponseMember(head.substr(1)) &&
         (head.contains(R"("kvs":[{)") || (head.size() == compact.size() && has_header));
}

bool JsonSplitter::HasInput() {
  if (block_.empty() && status_.ok()) {
    const StatusOr<std::string_view> block = source_.NextBlock(line_);
    status_ = block.status();
    block_ = block.value_or("");
  }
  return status_.ok() && !block_.empty();
}

char JsonSplitter::Take() {
  const char c = block_.front();
  block_.remove_prefix(1);
  if (c == '\r' || (c == '\n' && previous_ != '\r')) ++line_;
  return previous_ = c;
}

void JsonSplitter::SkipSpace() {
  // Byte order marks and the end-of-file mark of DOS may surround a document.
  const std::string_view marks = in_array_ || in_response_ ? "" : "\xef\xbb\xbf\x1a";
  while (HasInput() && (absl::ascii_isspace(block_[0]) || marks.find(block_[0]) != marks.npos))
    Take();
}

bool JsonSplitter::TakeIf(char expected) {
  SkipSpace();
  return HasInput() && block_.front() == expected && Take() == expected;
}

void JsonSplitter::Fail(std::string_view problem, Reason reason) {
  status_.Update(Error(reason, fmt::format("{}: {}", source_.Position(line_), problem)));
}

void JsonSplitter::Expect(char expected) {
  if (TakeIf(expected)) return;
  if (!HasInput()) return Fail("the input ends within its JSON");
  Fail(fmt::format("invalid JSON: expected `{}` before `{}`", expected, ExcerptOf(block_)));
}

void JsonSplitter::ReadValue() {
  SkipSpace();
  value_.clear();
  value_line_ = line_;
  std::size_t depth = 0;
  bool quoted = false;
  bool escaped = false;
  while (HasInput()) {
    const char c = block_.front();
    const bool closes = !quoted && (c == '}' || c == ']');
    if (depth == 0 && !quoted && (closes || c == ',' || c == ':')) {
      if (value_.empty()) Fail(fmt::format("invalid JSON: expected a value before `{}`", c));
      return absl::StripTrailingAsciiWhitespace(&value_);
    }
    if (value_.size() == kSourceLineBytesMax) {
      line_ = value_line_;
      return Fail("the row is too large, or lacks a closing quote or brace",
                  Reason::kValueTooLarge);
    }
    value_ += Take();
    if (closes && --depth == 0) return;
    if (!quoted && (c == '{' || c == '[')) ++depth;
    if (c == '"' && !escaped) quoted = !quoted;
    escaped = !escaped && c == '\\';
  }
  line_ = value_line_;
  Fail("the input ends within its JSON");
}

void JsonSplitter::ReadMembers() {
  while (status_.ok()) {
    const bool first = previous_ == '{';
    if (TakeIf('}')) break;
    if (!first) Expect(',');
    ReadValue();
    const std::string name = value_;
    if (!StartsWithResponseMember(name))
      Fail("expected another JSON array, or the end of the input");
    Expect(':');
    if (name == R"("kvs")") {
      in_array_ = true;
      return Expect('[');
    }
    ReadValue();
    incomplete_ |= name == R"("more")" && value_ == "true";
  }
  in_response_ = false;
}

StatusOr<bool> JsonSplitter::Next() {
  while (status_.ok()) {
    if (in_array_) {
      const bool first = previous_ == '[';
      in_array_ = !TakeIf(']');
      if (!in_array_) continue;
      if (!first) Expect(',');
      ReadValue();
      if (status_.ok()) return true;
    } else if (in_response_ || TakeIf('{')) {
      in_response_ = true;
      ReadMembers();
    } else if (HasInput()) {
      Expect('[');
      in_array_ = true;
    } else if (status_.ok()) {
      return false;
    }
  }
  return status_;
}

}  // namespace flotilla::kvctl
