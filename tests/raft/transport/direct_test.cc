// Both ends of a direct connection, over loopback.

#include <gtest/gtest.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <chrono>
#include <condition_variable>
#include <future>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "base/coding.h"
#include "base/random.h"
#include "base/real_executor.h"
#include "raft/transport/direct/receivers.h"
#include "raft/transport/direct/sender.h"

namespace flotilla::raft {
namespace {

class DirectTest : public testing::TestWithParam<bool> {
 protected:
  static constexpr std::size_t kBatchMax = 8 << 20;
  static constexpr std::chrono::seconds kTimeout{20};

  DirectTest() {
    sockaddr_in address{
        .sin_family = AF_INET, .sin_port = 0, .sin_addr = {htonl(INADDR_LOOPBACK)}, .sin_zero = {}};
    socklen_t size = sizeof address;
    auto* const generic = reinterpret_cast<sockaddr*>(&address);
    EXPECT_EQ(bind(listener_, generic, size), 0);
    EXPECT_EQ(listen(listener_, 8), 0);
    EXPECT_EQ(getsockname(listener_, generic, &size), 0);
    peer_ = "ipv4:127.0.0.1:" + std::to_string(ntohs(address.sin_port));
    accepting_ = std::thread([this] {
      for (int taken = 0; (taken = accept(listener_, nullptr, nullptr)) >= 0;) {
        pollfd readable{taken, POLLIN, 0};
        poll(&readable, 1, 5000);
        if (receivers_.Accept(taken)) continue;
        close(taken);
        const std::lock_guard lock(mutex_);
        ++other_protocols_;
      }
    });
  }
  ~DirectTest() override {
    shutdown(listener_, SHUT_RDWR);
    accepting_.join();
    close(listener_);
    receivers_.Stop();
    for (const auto& sender : senders_) sender->Close();
  }

  DirectTicket Issue() {
    return *receivers_.Issue(GetParam(), [this](std::shared_ptr<const internal::PeerBatch> batch) {
      const std::lock_guard paused(pause_);
      const std::lock_guard lock(mutex_);
      for (const auto& call : batch->calls()) bodies_.push_back(call.body());
      arrived_.notify_all();
    });
  }

  // Null if the connection is refused.
  std::shared_ptr<DirectSender> Connect(const DirectTicket& ticket) {
    const MessageQueue::Limits limits{.bytes_max = 32 << 20,
                                      .call_bytes_max = 32 << 20,
                                      .messages_max = 100'000,
                                      .batch_bytes_max = 1 << 20,
                                      .message_bytes_max = 2 * kBatchMax};
    auto sender = std::make_shared<DirectSender>(limits, peer_, ticket);
    if (!sender->Connect()) return nullptr;
    senders_.push_back(sender);
    running_.push_back(std::async(std::launch::async, [sender] { sender->Run(); }));
    return sender;
  }
  bool SenderEnds() { return running_.back().wait_for(kTimeout) == std::future_status::ready; }

  static std::size_t Send(DirectSender& sender, const std::string& body) {
    return sender.Send({{.from = NodeId(1), .to = NodeId(2), .payload = Call{.body = Bytes(body)}}})
        .messages;
  }
  std::vector<std::string> WaitForBodies(std::size_t count) {
    std::unique_lock lock(mutex_);
    EXPECT_TRUE(arrived_.wait_for(lock, kTimeout, [&] { return bodies_.size() >= count; }));
    return bodies_;
  }

  // Sends the bytes, ends its side, and waits until the receiver has closed the connection.
  void SendRaw(const std::string& bytes) {
    const int descriptor = DirectSocket::OpenFor(peer_);
    const DirectSocket socket(descriptor);
    ASSERT_TRUE(socket.Connect(peer_));
    socket.Send(bytes);
    shutdown(descriptor, SHUT_WR);
    std::array<char, 256> buffer{};
    while (!socket.Receive(buffer).empty()) continue;
  }

  const int listener_ = socket(AF_INET, SOCK_STREAM, 0);
  std::string peer_;
  std::mutex pause_;
  std::mutex mutex_;
  std::condition_variable arrived_;
  std::vector<std::string> bodies_;
  int other_protocols_ = 0;
  RealExecutor executor_{1};
  DirectReceivers receivers_{&threads_, kBatchMax};
  DirectThreads threads_{&executor_};
  std::vector<std::shared_ptr<DirectSender>> senders_;
  std::vector<std::future<void>> running_;
  std::thread accepting_;
};

TEST_P(DirectTest, MessagesOfEachThreadArriveWholeAndInOrder) {
  const auto sender = Connect(Issue());
  ASSERT_NE(sender, nullptr);
  constexpr int kEach = 500;
  const auto body = [](char thread, int number) {
    return thread + std::to_string(number) +
           std::string(number % 100 == 7 ? 2 << 20 : static_cast<std::size_t>(number), thread);
  };
  {
    std::vector<std::jthread> threads;
    for (const char thread : {'a', 'b'}) {
      threads.emplace_back([&, thread] {
        for (int i = 0; i < kEach; ++i) EXPECT_EQ(Send(*sender, body(thread, i)), 0u);
      });
    }
  }
  std::array<int, 2> next{};
  for (const std::string& one : WaitForBodies(2 * kEach)) {
    ASSERT_TRUE(one == body(one.front(), next.at(static_cast<std::size_t>(one.front() - 'a'))++));
  }
}

TEST_P(DirectTest, AReceiverThatDoesNotReadNeverBlocksTheCaller) {
  const auto sender = Connect(Issue());
  ASSERT_NE(sender, nullptr);
  constexpr std::size_t kSent = 800;
  std::size_t dropped = 0;
  {
    const std::lock_guard paused(pause_);
    for (std::size_t i = 0; i < kSent; ++i) dropped += Send(*sender, std::string(100'000, 'x'));
  }
  EXPECT_GT(dropped, 0u);
  EXPECT_EQ(WaitForBodies(kSent - dropped).size(), kSent - dropped);
}

TEST_P(DirectTest, ATicketWorksOnceAndUntilItIsRevoked) {
  const DirectTicket ticket = Issue();
  EXPECT_EQ(Connect(*DirectTicket::Make(GetParam())), nullptr);
  ASSERT_NE(Connect(ticket), nullptr);
  EXPECT_EQ(Connect(ticket), nullptr);
  receivers_.Revoke(ticket.id);
  EXPECT_TRUE(SenderEnds());
  const DirectTicket unused = Issue();
  receivers_.Revoke(unused.id);
  EXPECT_EQ(Connect(unused), nullptr);
}

TEST_P(DirectTest, BothEndsMustHaveTheSameKey) {
  DirectTicket ticket = Issue();
  ticket.key = DirectTicket::Make(true)->key;
  EXPECT_EQ(Connect(ticket), nullptr);
}

TEST_P(DirectTest, AnOversizedBatchEndsTheConnection) {
  const auto sender = Connect(Issue());
  ASSERT_NE(sender, nullptr);
  Send(*sender, std::string(kBatchMax + 1, 'x'));
  EXPECT_TRUE(SenderEnds());
  EXPECT_TRUE(WaitForBodies(0).empty());
}

TEST_P(DirectTest, APlaintextBatchIsDeliveredOnlyIfTheTicketHasNoKey) {
  internal::PeerBatch batch;
  batch.add_calls()->set_body("plain");
  std::string bytes = kDirectPreface + Issue().id;
  AppendFixed32(bytes, static_cast<std::uint32_t>(batch.ByteSizeLong()));
  SendRaw(bytes + batch.SerializeAsString());
  EXPECT_EQ(WaitForBodies(0).size(), GetParam() ? 0u : 1u);
}

TEST_P(DirectTest, RandomBytesAndOtherProtocolsDoNoHarm) {
  Random random(1);
  for (int i = 0; i < 300; ++i) {
    std::string bytes = kDirectPreface + (i % 3 == 0 ? "" : Issue().id);
    if (i % 3 == 1) AppendFixed32(bytes, static_cast<std::uint32_t>(random.Below(40)));
    for (auto n = random.Below(60); n > 0; --n) bytes += static_cast<char>(random.Below(256));
    SendRaw(bytes);
  }
  SendRaw("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
  const std::size_t before = WaitForBodies(0).size();
  const auto sender = Connect(Issue());
  ASSERT_NE(sender, nullptr);
  Send(*sender, "still there");
  EXPECT_EQ(WaitForBodies(before + 1).back(), "still there");
  const std::lock_guard lock(mutex_);
  EXPECT_EQ(other_protocols_, 1);
}

INSTANTIATE_TEST_SUITE_P(PlaintextAndTls, DirectTest, testing::Bool());

}  // namespace
}  // namespace flotilla::raft
