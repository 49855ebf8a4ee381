#include "client/internal/transport/endpoint_rotation.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>

namespace flotilla::client {
namespace {

// Only its clock works.
class PausingWorld final : public BlockingWorld {
 public:
  MonoTime Now() const override { return now_; }
  bool PauseUntil(MonoTime deadline, const std::stop_token&) override {
    now_ = deadline;
    return true;
  }
  std::uint64_t NewSeed() override { return 1; }
  std::unique_ptr<BackgroundThread> StartThread(std::string, Closure) override { return nullptr; }
  Status Connect(const std::string&, MonoTime, const std::stop_token&) override { return {}; }
  bool IsConnected(const std::string&) override { return true; }
  void OnFailure(const std::string&) override {}
  Status Call(const std::string&, const UnaryCall&, MonoTime, const std::stop_token&) override {
    return {};
  }
  std::unique_ptr<WatchStream> OpenWatch(const std::string&, const std::stop_token&) override {
    return nullptr;
  }
  std::unique_ptr<MemberRequest> RequestMembers(const std::string&) override { return nullptr; }

 private:
  MonoTime now_;
};

// The first attempt fails with `first`, and all later ones time out.
Reason FinalReasonAfter(Reason first) {
  const auto world = std::make_shared<PausingWorld>();
  EndpointRotation rotation({.endpoints = {"a:1"}}, world, EndpointRotation::Nodes::kConfigured);
  int attempts = 0;
  return ReasonOf(rotation.Run(rotation.DefaultPlan(), [&](const std::string&, MonoTime deadline) {
    if (++attempts == 1) return Error(first, "first");
    world->PauseUntil(deadline, {});
    return Error(Reason::kDeadlineExceeded, "later");
  }));
}

TEST(EndpointRotation, ARefusalOutlastsAnAttemptThatTheDeadlineCutsShort) {
  EXPECT_EQ(FinalReasonAfter(Reason::kLimitExceeded), Reason::kLimitExceeded);
  EXPECT_EQ(FinalReasonAfter(Reason::kNoQuorum), Reason::kNoQuorum);
}

TEST(EndpointRotation, ADeadNodeDoesNotExplainATimeout) {
  EXPECT_EQ(FinalReasonAfter(Reason::kUnreachable), Reason::kDeadlineExceeded);
}

}  // namespace
}  // namespace flotilla::client
