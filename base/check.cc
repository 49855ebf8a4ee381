#include "base/check.h"

#include "base/process_exit.h"

namespace flotilla::check_internal {

Failure::Failure(const char* file, int line, const char* expression) {
  message_ << file << ":" << line << ": check failed: " << expression << " ";
}

Failure::~Failure() {
  message_ << "\n";
  AbortWithMessage(message_.str());
}

}  // namespace flotilla::check_internal
