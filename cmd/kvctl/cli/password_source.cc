#include "cmd/kvctl/cli/password_source.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <termios.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <iostream>
#include <optional>
#include <sstream>

#include "base/text_input.h"
#include "cmd/kvctl/cli/ctrl_c.h"

namespace flotilla::kvctl {
namespace {

constexpr std::size_t kPasswordFileBytesMax = 16 << 10;

StatusOr<std::string> ReadPasswordFile(const std::string& path) {
  std::ifstream file;
  if (path != "-") file.open(path, std::ios::binary);
  std::istream& input = path == "-" ? std::cin : file;
  std::string bytes(kPasswordFileBytesMax, 0);
  if (!input || input.read(bytes.data(), static_cast<std::streamsize>(bytes.size())).bad()) {
    return Error(Reason::kBadRequest,
                 fmt::format("cannot read {}: {}", path, std::strerror(errno)));
  }
  bytes.resize(static_cast<std::size_t>(input.gcount()));
  std::istringstream text(bytes);
  LineReader lines(text);
  std::string password = lines.Next().value_or("");
  bool more = bytes.size() == kPasswordFileBytesMax;
  while (const std::optional<std::string> line = lines.Next()) more |= !TrimSpace(*line).empty();
  if (!more && lines.error().empty()) return password;
  return Error(Reason::kBadRequest, path + " must hold only the password, as one line of text");
}

// Standard input may be a pipe of data, so it uses the process's own terminal.
StatusOr<std::string> PromptForPassword(const std::string& prompt) {
  int terminal = open("/dev/tty", O_RDWR | O_CLOEXEC);
  if (terminal < 0) terminal = fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0);
  termios before{};
  if (tcgetattr(terminal, &before) != 0) {
    close(terminal);
    return Error(Reason::kBadRequest, "a password is needed, and there is no terminal to ask on");
  }
  const CtrlC ctrl_c;
  termios silent = before;
  silent.c_lflag &= ~static_cast<tcflag_t>(ECHO);
  tcsetattr(terminal, TCSAFLUSH, &silent);
  dprintf(terminal, "%s: ", prompt.c_str());
  std::string typed;
  for (char next = 0;
       ctrl_c.WaitForInput(terminal) && read(terminal, &next, 1) == 1 && next != '\n';) {
    typed += next;
  }
  tcsetattr(terminal, TCSANOW, &before);
  dprintf(terminal, "\n");
  close(terminal);
  if (ctrl_c.Pressed()) return Error(Reason::kCancelled, "cancelled");
  return typed;
}

}  // namespace

bool PasswordSource::given() const { return !file.empty() || std::getenv(variable) != nullptr; }

StatusOr<std::string> PasswordSource::Read(const std::string& prompt) const {
  std::string password;
  if (!file.empty()) {
    ASSIGN_OR_RETURN(password, ReadPasswordFile(file));
  } else if (const char* const value = std::getenv(variable)) {
    password = value;
  } else if (isatty(STDIN_FILENO) != 1 && isatty(STDERR_FILENO) != 1) {
    return Error(Reason::kBadRequest,
                 fmt::format("a password is needed, and there is no terminal to ask on: pass {}, "
                             "or set {}",
                             option, variable));
  } else {
    ASSIGN_OR_RETURN(password, PromptForPassword(prompt));
    ASSIGN_OR_RETURN(const std::string again, confirm ? PromptForPassword("Repeat it") : password);
    if (again != password) return Error(Reason::kBadRequest, "the two passwords differ");
  }
  if (password.empty()) return Error(Reason::kBadRequest, "the password is empty");
  return password;
}

}  // namespace flotilla::kvctl
