// CorkedWrites: while one lives, what gRPC sends from this thread shares TCP segments.
//
// gRPC 1.51 writes each unary response to its socket at once, and has no way to end several calls
// together. So kvd is linked with a wrapper around sendmsg(), which passes MSG_MORE, and the
// destructor pushes what the kernel holds. With gRPC as a shared library this has no effect.
#pragma once

#include <sys/socket.h>

#include "absl/container/inlined_vector.h"

namespace flotilla {

class CorkedWrites {
 public:
  CorkedWrites();
  ~CorkedWrites();
  CorkedWrites(const CorkedWrites&) = delete;
  CorkedWrites& operator=(const CorkedWrites&) = delete;

  // For the wrapper: the flags to add to a write to this socket.
  static int FlagsFor(int descriptor);

 private:
  CorkedWrites* const outer_;
  absl::InlinedVector<int, 8> descriptors_;
};

}  // namespace flotilla
