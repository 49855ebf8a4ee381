// Bytes on a direct connection between nodes: the receiver delivers exactly the well-formed batches
// before the first fault, delivers nothing without the ticket or its key, and ends with the socket.
//
// input: one byte of flags (1: encrypted, 2: with the preface and the ticket), then the bytes

#include <sys/socket.h>
#include <unistd.h>

#include <atomic>

#include "base/coding.h"
#include "base/real_executor.h"
#include "raft/transport/direct/receivers.h"
#include "tests/fuzz/fuzz.h"

namespace flotilla::fuzz {
namespace {

constexpr std::size_t kDirectBatchBytesMax = 4096;
// It fits into the socket's buffer, so the write does not block.
constexpr std::size_t kDirectInputBytesMax = 32 << 10;

int WellFormedBatches(std::string_view bytes) {
  int count = 0;
  for (; bytes.size() >= 4; ++count) {
    const std::size_t length = LoadFixed32(bytes.data());
    bytes.remove_prefix(4);
    if (length > kDirectBatchBytesMax || length > bytes.size() ||
        !internal::PeerBatch().ParseFromArray(bytes.data(), static_cast<int>(length))) {
      break;
    }
    bytes.remove_prefix(length);
  }
  return count;
}

}  // namespace

void Fuzz(std::string_view input) {
  if (input.empty() || input.size() > kDirectInputBytesMax) return;
  const bool encrypted = (input[0] & 1) != 0;
  const bool with_ticket = (input[0] & 2) != 0;
  input.remove_prefix(1);
  int ends[2];
  CHECK_EQ(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends), 0);
  std::atomic<int> delivered = 0;
  static auto* const executor = new RealExecutor(1);
  auto threads = std::make_unique<raft::DirectThreads>(executor);
  raft::DirectReceivers receivers(threads.get(), kDirectBatchBytesMax);
  const auto ticket = receivers.Issue(encrypted, [&](const auto&) { ++delivered; });
  const std::string sent =
      (with_ticket ? raft::kDirectPreface + ticket->id : "") + std::string(input);
  CHECK_EQ(write(ends[0], sent.data(), sent.size()), std::ssize(sent));
  shutdown(ends[0], SHUT_WR);
  if (!receivers.Accept(ends[1])) {
    CHECK(!sent.starts_with(raft::kDirectPreface));
    close(ends[1]);
  }
  // The receiver closes its end once it has finished.
  for (char reply[256]; read(ends[0], reply, sizeof reply) > 0;) {
  }
  threads = nullptr;
  close(ends[0]);
  CHECK_EQ(delivered.load(), with_ticket && !encrypted ? WellFormedBatches(input) : 0);
}

std::vector<std::string> Seeds() {
  internal::PeerBatch batch;
  batch.add_messages();
  std::string frame;
  AppendFixed32(frame, static_cast<std::uint32_t>(batch.ByteSizeLong()));
  frame += batch.SerializeAsString();
  const std::string hello("\x16\x03\x01\x00\x06\x01\x00\x00\x02\x03\x03", 11);
  return {"\x02" + frame + frame, "\x02" + frame + "\xff\xff\xff\xff",       "\x03" + hello,
          "\x03" + frame,         "\x04\xf7" + std::string(16, 'x') + frame, "\x04PRI * HTTP/2.0"};
}

}  // namespace flotilla::fuzz
