// PasswordSource: where a password comes from. It is a file, else a variable of the environment,
// else a prompt. The command line is no source, because other users can read it.
#pragma once

#include <string>

#include "base/status.h"

namespace flotilla::kvctl {

struct PasswordSource {
  // The option that names `file`, for messages.
  const char* option = "";
  // Its only line is the password. "-" is standard input.
  std::string file;
  const char* variable = "";
  // The prompt asks twice.
  bool confirm = false;

  // Whether Read() needs no prompt.
  bool given() const;
  // BAD_REQUEST if there is no password, or if it is empty.
  StatusOr<std::string> Read(const std::string& prompt) const;
};

}  // namespace flotilla::kvctl
