#include "server/net/corked_writes.h"

#include <gtest/gtest.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <sys/ioctl.h>

#include "server/net/socket_loop.h"

namespace flotilla {
namespace {

TEST(CorkedWrites, HoldsSegmentsBackUntilItsEnd) {
  const Socket listening(socket(AF_INET, SOCK_STREAM, 0));
  const Socket sender(socket(AF_INET, SOCK_STREAM, 0));
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  auto* const name = reinterpret_cast<sockaddr*>(&address);
  socklen_t size = sizeof address;
  ASSERT_EQ(bind(listening.descriptor(), name, size), 0);
  ASSERT_EQ(listen(listening.descriptor(), 1), 0);
  ASSERT_EQ(getsockname(listening.descriptor(), name, &size), 0);
  ASSERT_EQ(connect(sender.descriptor(), name, size), 0);
  const auto send_byte = [descriptor = sender.descriptor()] {
    return send(descriptor, "x", 1, CorkedWrites::FlagsFor(descriptor));
  };
  const auto unsent = [&] {
    int bytes = -1;
    ioctl(sender.descriptor(), SIOCOUTQNSD, &bytes);
    return bytes;
  };
  {
    const CorkedWrites corked;
    EXPECT_EQ(send_byte() + send_byte(), 2);
    EXPECT_EQ(unsent(), 2);
  }
  EXPECT_EQ(unsent(), 0);
  EXPECT_EQ(CorkedWrites::FlagsFor(sender.descriptor()), 0);
}

}  // namespace
}  // namespace flotilla
