// Messages on a stream of watches, to a whole node: every response parses, a watch begins with
// `created` or an error, and no watch is left when the stream has gone.
//
// input: (prefixed WatchRequest)*

#include <set>

#include "kv/format/command.h"
#include "server/v1/session/watch_session.h"
#include "tests/fuzz/fuzz.h"
#include "tests/fuzz/lone_node.h"
#include "tests/fuzz/messages.h"

namespace flotilla::fuzz {
namespace {

std::string Message(const std::string& text) { return WriteText<v1::WatchRequest>(text); }

class CheckingWire final : public WatchSession::Wire {
 public:
  void Send(std::vector<std::string> messages) override {
    CHECK(!ended_);
    for (const std::string& message : messages) {
      v1::WatchResponse response;
      CHECK(response.ParseFromString(message));
      for (const v1::WatchUpdate& update : response.updates()) {
        CHECK(update.update_case() != v1::WatchUpdate::UPDATE_NOT_SET);
        CHECK(update.error().message().find("cluster version") == std::string::npos);
        if (update.has_created()) created_.insert(update.watch_id());
        CHECK(!update.has_events() || created_.contains(update.watch_id()));
      }
    }
  }
  void End(const Status& error) override { CHECK(!error.ok() && !std::exchange(ended_, true)); }

 private:
  std::set<std::uint64_t> created_;
  bool ended_ = false;
};

}  // namespace

void Fuzz(std::string_view input) {
  auto messages = ReadMessages<v1::WatchRequest>(input);
  if (messages.empty()) return;

  LoneNode node(std::make_shared<sim::SimFileSystem>());
  CHECK(node.Open(LoneNode::NewestOptions()).ok());
  CHECK(node.RunUntilReady());
  Feeds& feeds = node.node().feeds();
  CheckingWire wire;
  const auto session = std::make_shared<WatchSession>(
      WatchSession::World{.feeds = &feeds,
                          .gateway = &node.node().gateway(),
                          .clock = &node.clock(),
                          .cluster_id = [&] { return node.node().cluster_id(); }},
      &wire);
  for (v1::WatchRequest& message : messages) {
    bool handled = false;
    session->OnRequest(std::move(message), [&] { handled = true; });
    CHECK(node.RunUntil([&] { return handled; }, std::chrono::seconds(30)));
  }
  const auto never = [] { return false; };
  node.RunUntil(never, std::chrono::milliseconds(100));
  const std::string put = kv::EncodeCommand({.ops = {{.key = "k", .value = "v", .ttl_ms = 100}}});
  const auto written = node.Ask({.deadline = node.clock().Now() + std::chrono::seconds(5),
                                 .call = WriteCall{.command = Bytes(put)}});
  CHECK(written && written->status.ok());
  node.RunUntil(never, std::chrono::milliseconds(1500));
  session->Close();
  CHECK(node.RunUntil([&] { return feeds.stats().watches == 0; }, std::chrono::seconds(30)));
  CHECK(!node.fatal().has_value()) << node.fatal()->ToString();
}

std::vector<std::string> Seeds() {
  const std::string plain = Message(R"(
      create { watch_id: 1 key: "k" previous_values: true }
      create { watch_id: 2 prefix: "k" snapshot: true checkpoint_interval { seconds: 1 } }
      create { watch_id: 3 start: "a" end: "z" per_shard: true })");
  const std::string refused = Message(R"(
      cancel: 2 cancel: 99
      create { watch_id: 4 keyspace: "none" }
      create { watch_id: 5 start: "z" end: "a" }
      create { watch_id: 6 after_timestamp: 18446744073709551615 }
      create { watch_id: 7 parts { start: "b" checkpoint: 1 snapshot_from: "c" } }
      create { watch_id: 8 parts { first_slot: 3 past_last_slot: 2 checkpoint: 1 } })");
  return {plain, refused, plain + refused, plain + plain};
}

}  // namespace flotilla::fuzz
