// The linker sends the calls of sendmsg() here: see server/net/corked_writes.h.

#include "server/net/corked_writes.h"

// NOLINTBEGIN(bugprone-reserved-identifier, readability-identifier-naming)
extern "C" ssize_t __real_sendmsg(int descriptor, const msghdr* message, int flags);

extern "C" ssize_t __wrap_sendmsg(int descriptor, const msghdr* message, int flags) {
  return __real_sendmsg(descriptor, message, flags | flotilla::CorkedWrites::FlagsFor(descriptor));
}
// NOLINTEND(bugprone-reserved-identifier, readability-identifier-naming)
