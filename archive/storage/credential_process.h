// Runs the command of the setting credential_process.
#pragma once

#include <atomic>
#include <string>

#include "base/status.h"

namespace flotilla::storage {

// Returns its standard output. Blocks for up to 30 s. Errors quote neither the command nor its
// output, which might hold secrets.
StatusOr<std::string> RunCredentialProcess(std::string command, const std::atomic<bool>& cancelled);

}  // namespace flotilla::storage
