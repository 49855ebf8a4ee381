#include "server/host/process_log.h"

#include <algorithm>
#include <cstdio>
#include <string_view>
#include <utility>

#include "base/process_exit.h"

namespace flotilla {
namespace {

// Bypasses the log level, because this may be the only explanation of an abort.
ssize_t LogLibraryOutput(void* queue, const char* data, std::size_t bytes) {
  // gRPC reports each failed handshake, without the peer and with text of the peer's choice.
  if (std::string_view(data, bytes).find("ssl_transport_security.cc") != std::string_view::npos) {
    return static_cast<ssize_t>(bytes);
  }
  for (std::string_view rest(data, bytes); !rest.empty();) {
    const std::size_t length = std::min(rest.find('\n'), rest.size());
    if (length > 0) {
      static_cast<LogQueue*>(queue)->log({"", spdlog::level::warn, {rest.data(), length}});
    }
    rest.remove_prefix(std::min(length + 1, rest.size()));
  }
  return static_cast<ssize_t>(bytes);
}

}  // namespace

void CaptureProcessOutput(std::shared_ptr<LogQueue> queue) {
  cookie_io_functions_t functions{};
  functions.write = LogLibraryOutput;
  if (std::FILE* const stream = fopencookie(queue.get(), "w", functions)) {
    std::setvbuf(stream, nullptr, _IOLBF, BUFSIZ);
    stderr = stream;  // glibc documents the standard streams as assignable
  }
  // This keeps the queue alive for as long as the process.
  FlushBeforeExit([queue = std::move(queue)] { queue->flush(); });
}

}  // namespace flotilla
