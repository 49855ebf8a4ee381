#include "cmd/kvctl/cli/password_source.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <iostream>
#include <optional>
#include <sstream>

#include "base/text_input.h"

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

std::string PromptForPassword(const std::string& prompt) {
  const char* const typed = getpass((prompt + ": ").c_str());
  return typed == nullptr ? "" : typed;
}

}  // namespace

bool PasswordSource::given() const { return !file.empty() || std::getenv(variable) != nullptr; }

StatusOr<std::string> PasswordSource::Read(const std::string& prompt) const {
  std::string password;
  if (!file.empty()) {
    ASSIGN_OR_RETURN(password, ReadPasswordFile(file));
  } else if (const char* const value = std::getenv(variable)) {
    password = value;
  } else if (isatty(STDIN_FILENO) != 1) {
    return Error(Reason::kBadRequest,
                 fmt::format("a password is needed, and there is no terminal to ask on: pass {}, "
                             "or set {}",
                             option, variable));
  } else {
    password = PromptForPassword(prompt);
    if (confirm && password != PromptForPassword("Repeat it")) {
      return Error(Reason::kBadRequest, "the two passwords differ");
    }
  }
  if (password.empty()) return Error(Reason::kBadRequest, "the password is empty");
  return password;
}

}  // namespace flotilla::kvctl
