#include "cmd/kvctl/script/script_syntax.h"

#include <absl/strings/ascii.h>
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/text_input.h"
#include "client/internal/wire/utf8.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

bool IsQuoteMark(char c) { return c == '"' || c == '\''; }
bool IsBlank(char c) { return c == ' ' || c == '\t' || c == '\r' || c == '\n'; }

// The number of words, name included, before which a lone `#` is a key or value.
std::size_t RequiredWords(const std::string& name) {
  if (name == "put" || name == "cas" || name == "delete-range") return 3;
  return name == "get" || name == "delete" || name == "history" ? 2 : 1;
}

// The name of a character at the front of `text` that looks like a space or like nothing.
std::string_view InvisibleCharacter(std::string_view text) {
  constexpr std::pair<std::string_view, std::string_view> kInvisible[] = {
      {"\u00a0", "a no-break space"},   {"\u202f", "a narrow no-break space"},
      {"\u2009", "a thin space"},       {"\u3000", "an ideographic space"},
      {"\u200b", "a zero-width space"}, {"\ufeff", "a byte order mark"}};
  for (const auto& [character, name] : kInvisible) {
    if (text.starts_with(character)) return name;
  }
  return {};
}

bool StartsWithTypographicQuote(std::string_view text) {
  return text.starts_with("\u201c") || text.starts_with("\u201d") || text.starts_with("\u201e") ||
         text.starts_with("\u2018") || text.starts_with("\u2019");
}

// Parses one line. The methods that return bool return false after they have recorded an error.
class LineParser {
 public:
  LineParser(std::string_view line, Dialect dialect) : line_(line), dialect_(dialect) {}

  ParsedLine Parse() && {
    while (at_ < line_.size()) {
      if (AtComment()) {
        command_.comment_column = column_;
        while (at_ < line_.size() && Peek() != '\n') Skip();
      } else if (EndsWord(at_)) {
        if (dialect_ == Dialect::kTxn && (Peek() == ';' || Peek() == '\n')) EndCommand();
        Skip();
      } else if (!ReadWord()) {
        result_.commands.clear();
        return std::move(result_);
      }
    }
    EndCommand();
    return std::move(result_);
  }

 private:
  char Peek(std::size_t ahead = 0) const {
    return at_ + ahead < line_.size() ? line_[at_ + ahead] : '\0';
  }

  bool EndsWord(std::size_t at) const {
    return at >= line_.size() || IsBlank(line_[at]) ||
           (line_[at] == ';' && dialect_ == Dialect::kTxn);
  }

  // Moves past one character, or one byte that is not UTF-8, and returns it.
  std::string_view Skip() {
    const std::size_t length = std::max<std::size_t>(client::Utf8Length(line_.substr(at_)), 1);
    at_ += length;
    ++column_;
    return line_.substr(at_ - length, length);
  }

  // Appends one character to the word.
  void Copy() {
    if (client::Utf8Length(line_.substr(at_)) == 0) {
      Warn(column_,
           "this text is not UTF-8, and its bytes are used as they are: save it as UTF-8, or write "
           "binary data as \\xNN");
    }
    word_ += Skip();
  }

  // Keeps only the first warning of each kind.
  void Warn(int column, std::string message) {
    const auto same = [&](const SyntaxNote& note) { return note.message == message; };
    if (std::ranges::none_of(result_.warnings, same)) {
      result_.warnings.push_back({column, std::move(message)});
    }
  }

  bool Refuse(int column, std::string message) {
    result_.error = {column, std::move(message)};
    return false;
  }

  bool AtComment() const {
    if (Peek() != '#' || dialect_ == Dialect::kWords) return false;
    if (dialect_ == Dialect::kTxn || command_.words.empty()) return true;
    const bool option_value =
        dialect_ == Dialect::kShell && command_.words.back().starts_with("--");
    const bool has_text = line_.find_first_not_of(" \t", at_ + 1) != std::string_view::npos;
    return EndsWord(at_ + 1) && has_text && !option_value &&
           command_.words.size() >= RequiredWords(command_.Name());
  }

  void EndCommand() {
    if (!command_.words.empty()) result_.commands.push_back(std::move(command_));
    command_ = {};
  }

  bool ReadWord() {
    const int column = column_;
    word_.clear();
    if (dialect_ == Dialect::kShell && Peek() == '-') CopyOptionName();
    if (!(IsQuoteMark(Peek()) ? ReadQuotedWord() : ReadBareWord())) return false;
    command_.words.push_back(std::move(word_));
    command_.columns.push_back(column);
    return true;
  }

  // Copies "--name=" or "-x", if the word starts with one.
  void CopyOptionName() {
    const auto in_name = [](char c) {
      return c == '-' || absl::ascii_isalnum(static_cast<unsigned char>(c));
    };
    std::size_t length = 0;
    while (in_name(Peek(length))) ++length;
    if (Peek(length) == '=') {
      ++length;
    } else if (length != 2) {
      return;
    }
    for (; length > 0; --length) Copy();
  }

  // A word that starts with a quote continues as in a POSIX shell, so 'it'\''s' is one word.
  bool ReadQuotedWord() {
    while (!EndsWord(at_)) {
      const char c = Peek();
      if (!IsQuoteMark(c)) {
        if (!ReadUnquotedCharacter()) return false;
        continue;
      }
      if (!ReadString()) return false;
      const char next = Peek();
      const bool shell_idiom = next == '\\' || (IsQuoteMark(next) && next != c);
      if (!EndsWord(at_) && !shell_idiom && next != ';') {
        Warn(column_ - 1,
             "this quote ends a string in the middle of a word, and is dropped: to keep it, write "
             "it as \\\" or \\' inside \"...\"");
      }
    }
    return true;
  }

  bool ReadString() {
    const int column = column_;
    const char quote = Skip().front();
    while (at_ < line_.size() && Peek() != quote) {
      if (Peek() == '\r') {
        Warn(column_,
             "this carriage return is part of a string: close the quote before it, or write it as "
             "\\x0d in \"...\"");
      }
      if (Peek() != '\\' || quote == '\'') {
        Copy();
      } else if (!ReadEscape()) {
        return false;
      }
    }
    if (at_ == line_.size()) {
      result_.ends_in_string = true;
      return Refuse(column, fmt::format("a {0} is not closed: close it on the same line, or write "
                                        "\\{0} for the character itself",
                                        quote));
    }
    Skip();
    return true;
  }

  // Quotes in such a word are ordinary characters.
  bool ReadBareWord() {
    if (StartsWithTypographicQuote(line_.substr(at_))) {
      Warn(column_, "a typographic quote is an ordinary character: use \" or ' to quote a word");
    }
    const bool structured = Peek() == '{' || Peek() == '[' || Peek() == '<';
    std::size_t pair_end = 0;  // the position after the second quote of the last pair
    while (!EndsWord(at_)) {
      if (at_ >= pair_end && IsQuoteMark(Peek()) && !CheckInnerQuote(structured, pair_end)) {
        return false;
      }
      if (Peek() == '\\' && at_ < pair_end && structured) {
        Warn(column_,
             "this escape is replaced before the value is stored: put the whole word in "
             "'...' to keep its backslashes");
      }
      if (!ReadUnquotedCharacter()) return false;
    }
    return true;
  }

  // Looks at a quote inside a bare word, which a shell would pair with the next one of its kind.
  bool CheckInnerQuote(bool structured, std::size_t& pair_end) {
    const char quote = Peek();
    std::size_t partner = at_ + 1;
    bool spans_words = false;
    for (; partner < line_.size() && line_[partner] != quote; ++partner) {
      spans_words |= EndsWord(partner);
      if (line_[partner] == '\\') ++partner;
    }
    if (partner >= line_.size()) return true;
    if (!spans_words) {
      pair_end = partner + 1;
      if (!structured && EndsWord(pair_end)) {
        Warn(column_,
             "quotes inside a word are part of it: put the whole word in quotes to show "
             "what is meant");
      }
      return true;
    }
    const auto letter = [](char c) {
      const auto byte = static_cast<unsigned char>(c);
      return absl::ascii_isalnum(byte) || byte >= 0x80;
    };
    const bool apostrophe =
        quote == '\'' && letter(line_[at_ - 1]) && letter(Peek(1)) && !EndsWord(partner + 1);
    return apostrophe ||
           Refuse(
               column_,
               fmt::format("a quote opens a string only at the start of a word, so this {0} does "
                           "not hold the text after it together: put the whole word in quotes, "
                           "or write \\{0}",
                           quote));
  }

  bool ReadUnquotedCharacter() {
    if (Peek() == '\\') return ReadEscape();
    if (Peek() == ';' && EndsWord(at_ + 1)) {
      Warn(column_,
           "this `;` is part of the word, because it separates commands only in `kvctl "
           "txn`: remove it, or put the word in quotes");
    } else if (absl::ascii_iscntrl(static_cast<unsigned char>(Peek()))) {
      Warn(column_,
           fmt::format("{} is part of this word: remove it, or write it as \\xNN",
                       Peek() == '\x1b' ? "a terminal escape sequence, such as a colour code,"
                                        : "a control character"));
    } else if (static_cast<unsigned char>(Peek()) >= 0x80) {
      if (const std::string_view name = InvisibleCharacter(line_.substr(at_)); !name.empty()) {
        Warn(column_, fmt::format("{} is part of this word: remove it, replace it with a space, or "
                                  "put the word in quotes",
                                  name));
      }
    }
    Copy();
    return true;
  }

  bool ReadEscape() {
    constexpr std::string_view kAdvice = "write \\\\ for a backslash, or put the word in '...'";
    const int column = column_;
    Skip();
    if (at_ == line_.size()) {
      return Refuse(column, fmt::format("the line ends with a backslash, but a command cannot "
                                        "continue on the next line: {}",
                                        kAdvice));
    }
    const std::string_view escaped = Skip();
    const char c = escaped.front();
    const bool after_drive = word_.size() == 2 && word_[1] == ':' &&
                             absl::ascii_isalpha(static_cast<unsigned char>(word_[0]));
    if (c == 'n' || c == 't') {
      if (after_drive) {
        Warn(column, fmt::format("\\{} in what looks like a Windows path is a {}: {}", c,
                                 c == 'n' ? "newline" : "tab", kAdvice));
      }
      word_.push_back(c == 'n' ? '\n' : '\t');
    } else if (c == 'x') {
      const std::optional<std::string> byte = FromHex(line_.substr(at_, 2));
      if (!byte || byte->size() != 1) {
        return Refuse(column, fmt::format("\\x needs two hexadecimal digits; {}", kAdvice));
      }
      word_ += *byte;
      Skip();
      Skip();
    } else if (IsBlank(c) || absl::ascii_ispunct(static_cast<unsigned char>(c))) {
      if (!IsBlank(c) && !IsQuoteMark(c) && c != '\\' && c != ';' && c != '#') {
        Warn(column, fmt::format("the backslash of \\{} is dropped: {}", c, kAdvice));
      }
      word_.push_back(c);
    } else {
      return Refuse(column, fmt::format("unknown escape \\{} (known are \\n, \\t and \\xNN): {}",
                                        Escape(escaped), kAdvice));
    }
    return true;
  }

  const std::string_view line_;
  const Dialect dialect_;
  std::size_t at_ = 0;
  int column_ = 1;  // of `at_`
  std::string word_;
  ScriptCommand command_;
  ParsedLine result_;
};

}  // namespace

std::string ScriptCommand::Name() const { return ToLowerAscii(words.front()); }

std::string ScriptCommand::Where() const {
  return columns.front() == 1 ? source : fmt::format("{}:{}", source, columns.front());
}

std::string ScriptCommand::Expected(std::string_view usage, std::size_t expected_words) const {
  std::string cause;
  if (words.size() > expected_words) {
    const std::string& extra = words[expected_words];
    cause = fmt::format("`{}` in column {} is one word too many: {}", Escape(extra.substr(0, 40)),
                        columns[expected_words],
                        extra.starts_with('#') ? "write a comment as `# text`, with the space"
                                               : "put text that has spaces in quotes");
  } else if (comment_column != 0) {
    cause = fmt::format(
        "the `#` in column {} began a comment: put a word that starts with `#` in "
        "quotes",
        comment_column);
  } else {
    cause = "a word is missing (write '' for an empty one)";
  }
  return fmt::format("expected `{}`, but {}", usage, cause);
}

ParsedLine ParseLine(std::string_view line, Dialect dialect) {
  return LineParser(line, dialect).Parse();
}

}  // namespace flotilla::kvctl
