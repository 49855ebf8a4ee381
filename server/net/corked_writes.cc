#include "server/net/corked_writes.h"

#include <netinet/in.h>
#include <netinet/tcp.h>

#include <algorithm>
#include <utility>

namespace flotilla {
namespace {

thread_local CorkedWrites* current_cork = nullptr;

}  // namespace

CorkedWrites::CorkedWrites() : outer_(std::exchange(current_cork, this)) {}

CorkedWrites::~CorkedWrites() {
  current_cork = outer_;
  // Clearing the option sends the pending segment. It does no harm if gRPC has closed the
  // descriptor, and its number has been reused.
  const int off = 0;
  for (const int one : descriptors_) setsockopt(one, IPPROTO_TCP, TCP_CORK, &off, sizeof off);
}

int CorkedWrites::FlagsFor(int descriptor) {
  if (current_cork == nullptr) return 0;
  auto& descriptors = current_cork->descriptors_;
  if (!std::ranges::contains(descriptors, descriptor)) descriptors.push_back(descriptor);
  return MSG_MORE;
}

}  // namespace flotilla
