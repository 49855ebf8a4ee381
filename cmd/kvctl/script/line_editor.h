// LineEditor: lines typed at a terminal, with history, and completion with Tab. The terminal is
// read as UTF-8 whatever the locale, and a line with other bytes is refused.
#pragma once

#include <clocale>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "cmd/kvctl/cli/ctrl_c.h"

struct editline;
struct history;

namespace flotilla::kvctl {

class LineEditor {
 public:
  // What may follow: candidates for the last of the words, which may be empty or a part.
  using Completer = std::function<std::vector<std::string>(const std::vector<std::string>& words)>;

  // `file`: keeps the history; empty: nothing does. One at a time.
  LineEditor(std::string prompt, Completer completer, std::string file);
  ~LineEditor();
  LineEditor(const LineEditor&) = delete;
  LineEditor& operator=(const LineEditor&) = delete;

  // From the next line on.
  void SetPrompt(std::string prompt) { prompt_ = std::move(prompt); }
  // Without its end; nothing after Ctrl-D; empty after Ctrl-C.
  std::optional<std::string> Next();
  // While the editor exists, Ctrl-C does not end the process. Next() clears this.
  const CtrlC& ctrl_c() const { return ctrl_c_; }

  // Whether somebody types.
  static bool AtTerminal();

 private:
  struct Callbacks;

  CtrlC ctrl_c_;
  std::string prompt_;
  const Completer completer_;
  const std::string file_;
  locale_t utf8_locale_ = nullptr;  // this thread's locale while the editor exists
  locale_t previous_locale_ = nullptr;
  std::string undecoded_;          // bytes that were read and are not yet a character
  bool saw_invalid_byte_ = false;  // in the current line
  ::editline* editor_ = nullptr;
  ::history* past_ = nullptr;
};

// Where kvctl keeps its history; empty: there is no home.
std::string HistoryFile();

}  // namespace flotilla::kvctl
