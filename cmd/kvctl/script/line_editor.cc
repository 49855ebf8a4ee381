#include "cmd/kvctl/script/line_editor.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <histedit.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <utility>

#include "client/internal/wire/utf8.h"
#include "cmd/kvctl/script/script_syntax.h"

namespace flotilla::kvctl {
namespace {

constexpr int kHistoryLines = 1000;
// U+FFFD, which is shown in place of a byte that is not UTF-8.
constexpr wchar_t kReplacementCharacter = 0xfffd;
constexpr std::string_view kReplacementText = "\ufffd";

// Whether `bytes` may be the start of a UTF-8 sequence that is not complete yet.
bool NeedsMoreBytes(std::string_view bytes) {
  if (bytes.empty()) return true;
  const auto lead = static_cast<unsigned char>(bytes.front());
  if (lead < 0xc2 || lead > 0xf4) return false;
  const std::size_t length = lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : 2;
  const bool continued = bytes.size() == 1 || (bytes.back() & 0xc0) == 0x80;
  return continued && bytes.size() < length;
}

}  // namespace

struct LineEditor::Callbacks {
  static LineEditor& Of(EditLine* editor) {
    void* self = nullptr;
    el_get(editor, EL_CLIENTDATA, &self);
    return *static_cast<LineEditor*>(self);
  }

  static char* Prompt(EditLine* editor) { return Of(editor).prompt_.data(); }

  // Replaces libedit's own reader, which silently drops the bytes that it cannot decode.
  static int ReadCharacter(EditLine* editor, wchar_t* character) {
    LineEditor& self = Of(editor);
    std::string& bytes = self.undecoded_;
    while (NeedsMoreBytes(bytes)) {
      if (!self.ctrl_c_.WaitForInput(STDIN_FILENO)) return -1;
      char byte = 0;
      const ssize_t count = read(STDIN_FILENO, &byte, 1);
      if (count < 0 && errno == EINTR) continue;  // such as after the window was resized
      if (count <= 0) return static_cast<int>(count);
      bytes.push_back(byte);
    }
    const std::size_t length = client::Utf8Length(bytes);
    if (length == 0) {
      self.saw_invalid_byte_ = true;
      *character = kReplacementCharacter;
      bytes.erase(0, 1);
      return 1;
    }
    *character = bytes[0] & (length == 1 ? 0x7f : 0x7f >> length);
    for (std::size_t i = 1; i < length; ++i) *character = *character << 6 | (bytes[i] & 0x3f);
    bytes.erase(0, length);
    return 1;
  }

  // Tab: what all candidates have in common, else their list.
  static unsigned char Complete(EditLine* editor, int) {
    const LineInfo* line = el_line(editor);
    const std::string typed(line->buffer, line->cursor);
    const ParsedLine parsed = ParseLine(typed, Dialect::kWords);
    std::vector<std::string> words;
    if (!parsed.commands.empty()) words = parsed.commands.front().words;
    if (words.empty() || typed.empty() || typed.back() == ' ') words.emplace_back();
    const auto candidates = Of(editor).completer_(words);
    if (candidates.empty()) return CC_ERROR;
    std::string common = candidates.front();
    for (const std::string& candidate : candidates) {
      while (candidate.rfind(common, 0) != 0) common.pop_back();
    }
    std::string rest = common.substr(words.back().size());
    if (candidates.size() == 1) rest += " ";
    if (!rest.empty()) {
      return el_insertstr(editor, rest.c_str()) == 0 ? CC_REFRESH : CC_ERROR;
    }
    fmt::print("\n{}\n", fmt::join(candidates, "  "));
    std::fflush(stdout);
    return CC_REDISPLAY;
  }
};

LineEditor::LineEditor(std::string prompt, Completer completer, std::string file)
    : prompt_(std::move(prompt)), completer_(std::move(completer)), file_(std::move(file)) {
  // libedit asks the locale which characters are printable, how wide they are, and how to encode
  // them. glibc has this locale built in.
  utf8_locale_ = newlocale(LC_CTYPE_MASK, "C.UTF-8", nullptr);
  previous_locale_ = uselocale(utf8_locale_);
  editor_ = el_init("kvctl", stdin, stdout, stderr);
  past_ = history_init();
  HistEvent event;
  ::history(past_, &event, H_SETSIZE, kHistoryLines);
  ::history(past_, &event, H_SETUNIQUE, 1);
  if (!file_.empty()) ::history(past_, &event, H_LOAD, file_.c_str());
  el_set(editor_, EL_CLIENTDATA, this);
  el_wset(editor_, EL_GETCFN, Callbacks::ReadCharacter);
  el_set(editor_, EL_PROMPT, Callbacks::Prompt);
  el_set(editor_, EL_EDITOR, "emacs");
  el_set(editor_, EL_HIST, ::history, past_);
  el_set(editor_, EL_SIGNAL, 1);
  // el_set() would leak wide copies of the two texts.
  el_wset(editor_, EL_ADDFN, L"complete", L"complete the word", Callbacks::Complete);
  el_set(editor_, EL_BIND, "^I", "complete", nullptr);
}

LineEditor::~LineEditor() {
  HistEvent event;
  if (!file_.empty()) ::history(past_, &event, H_SAVE, file_.c_str());
  history_end(past_);
  el_end(editor_);
  uselocale(previous_locale_);
  if (utf8_locale_ != nullptr) freelocale(utf8_locale_);
}

std::optional<std::string> LineEditor::Next() {
  int count = 0;
  saw_invalid_byte_ = false;
  ctrl_c_.Clear();
  // libedit would enter raw mode only after the prompt, and lose a Ctrl-D typed in between.
  el_set(editor_, EL_PREP_TERM, 1);
  const char* line = el_gets(editor_, &count);
  if (line == nullptr && ctrl_c_.Pressed()) {
    undecoded_.clear();
    fmt::print("^C\n");
    std::fflush(stdout);
    return std::string();
  }
  if (line == nullptr || count <= 0) return std::nullopt;
  std::string text(line, static_cast<std::size_t>(count));
  while (!text.empty() && (text.back() == '\n' || text.back() == '\r')) text.pop_back();
  if (saw_invalid_byte_ && text.find(kReplacementText) != std::string::npos) {
    fmt::print(stderr,
               "error: the line was not run, because the terminal sent bytes that are not UTF-8\n"
               "hint:  set the terminal to UTF-8, or write such bytes as \\xNN\n");
    return std::string();
  }
  HistEvent event;
  if (!text.empty()) ::history(past_, &event, H_ENTER, text.c_str());
  return text;
}

bool LineEditor::AtTerminal() { return isatty(STDIN_FILENO) == 1; }

std::string HistoryFile() {
  if (const char* state = std::getenv("XDG_STATE_HOME"))
    return std::string(state) + "/kvctl_history";
  if (const char* home = std::getenv("HOME")) return std::string(home) + "/.kvctl_history";
  return "";
}

}  // namespace flotilla::kvctl
