// Stand-ins for the neighbours of the router's parts. Everything runs in the test's thread.
#pragma once

#include <gtest/gtest.h>

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "kv/format/command.h"
#include "raft/peer_calls.h"
#include "shard/directory/directory.h"
#include "shard/directory/slots.h"
#include "shard/request/pending_batch.h"
#include "shard/routing/retry_queue.h"
#include "tests/raft/idle_group.h"
#include "tests/shard/virtual_time.h"

namespace flotilla::routing_fakes {

// A hash keyspace with two shards, whose voters are nodes 2 and 3.
inline constexpr kv::KeyspaceId kKeyspace{7 | kv::kHashedBit};
inline constexpr GroupId kGroup{10};
inline constexpr GroupId kSecondGroup{11};
inline constexpr NodeId kNode2{2};
inline constexpr NodeId kNode3{3};

// Keeps the responses by the id of their request.
class Responses final : public AnswerSink {
 public:
  void OnAnswers(std::vector<GatewayAnswer> answers) override {
    for (GatewayAnswer& answer : answers) {
      const std::uint64_t id = answer.id;
      EXPECT_TRUE(by_id.emplace(id, std::move(answer)).second) << "a second response to " << id;
    }
  }
  Reason ReasonFor(std::uint64_t id) const { return ReasonOf(by_id.at(id).status); }

  std::map<std::uint64_t, GatewayAnswer> by_id;
};

class RecordingTransport final : public raft::IdleTransport {
 public:
  struct Sent {
    NodeId to;
    raft::Call call;
  };
  void Send(std::vector<raft::PeerMessage> messages) override {
    for (raft::PeerMessage& one : messages) {
      sent.push_back({.to = one.to, .call = std::get<raft::Call>(one.payload)});
    }
  }

  std::vector<Sent> sent;
};

class FakeRouter final : public RetryQueue::Delegate, public Rerouter {
 public:
  std::optional<RetryQueue::GroupState> Resolve(Ticket&) override { return state; }
  void Route(std::vector<Ticket> tickets) override {
    for (Ticket& ticket : tickets) routed.push_back(std::move(ticket));
  }
  void OnWrongShard(std::vector<Ticket>) override { ADD_FAILURE() << "unexpected WRONG_SHARD"; }

  std::optional<RetryQueue::GroupState> state = RetryQueue::GroupState{.exists = true};
  std::vector<Ticket> routed;
};

// A put that is idempotent if it has a client.
inline WriteCall PutBy(ClientId client) {
  const kv::CommandView command{.session = {.client = client, .sequence = client ? 1u : 0u},
                                .ops = {{.key = "k", .value = "v"}}};
  return {.command = Bytes(kv::EncodeCommand(command))};
}

// Requests with the ids 0, 1, ...
inline std::vector<GatewayRequest> Numbered(std::vector<GatewayCall> calls) {
  std::vector<GatewayRequest> requests(calls.size());
  for (std::size_t i = 0; i < calls.size(); ++i) {
    requests[i].id = i;
    requests[i].deadline = MonoTime(std::chrono::hours(1));
    requests[i].call = std::move(calls[i]);
  }
  return requests;
}

class Fixture : public ::testing::Test {
 protected:
  Fixture() {
    std::vector<kv::RowChange> rows;
    const auto add = [&](const DirectoryRow& row) {
      rows.push_back({RowKey(row), EncodeRow(row)});
    };
    add(KeyspaceDescriptor{.id = kKeyspace,
                           .name = "h",
                           .partitioning = Partitioning::kHash,
                           .apart = {},
                           .require = {}});
    const std::vector<KeyRange> ranges = *SplitIntoSlotRuns(kKeyspace, 2);
    for (std::size_t i = 0; i < ranges.size(); ++i) {
      add(ShardDescriptor{.group = i == 0 ? kGroup : kSecondGroup,
                          .keyspace = kKeyspace,
                          .start = ranges[i].start,
                          .end = ranges[i].end,
                          .epoch = Epoch(2),
                          .voters = {kNode2, kNode3},
                          .learners = {}});
    }
    directory.OnAllRows(std::move(rows), Timestamp(1));
    // A zero time means "never" in a ticket.
    loop.RunFor(std::chrono::seconds(1));
  }

  // Tickets for kGroup that respond to `responses`.
  std::vector<Ticket> TicketsFor(std::vector<GatewayRequest> requests, Rerouter* rerouter) {
    const auto batch = std::make_shared<PendingBatch>(std::move(requests), responses, rerouter);
    std::vector<Ticket> tickets;
    for (std::uint32_t slot = 0; slot < batch->size(); ++slot) {
      tickets.push_back({.batch = batch, .slot = slot, .group = kGroup});
    }
    return tickets;
  }
  std::vector<Ticket> TicketsFor(std::vector<GatewayCall> one_each) {
    return TicketsFor(Numbered(std::move(one_each)), &router);
  }

  // Delivers a message from node 2.
  void Receive(raft::PeerMethod method, std::uint64_t id, std::string body) {
    calls.OnCall(
        kNode2,
        {.id = id, .method = static_cast<std::uint32_t>(method), .body = Bytes(std::move(body))});
  }

 public:
  Loop loop;
  LoopStrand strand{&loop};
  RecordingTransport transport;
  raft::PeerCalls calls{&transport, &loop, &strand};
  Directory directory{
      {.on_change = [] {}, .on_damage = [](const Status& status) { ADD_FAILURE() << status; }}};
  FakeRouter router;
  std::shared_ptr<Responses> responses = std::make_shared<Responses>();
};

}  // namespace flotilla::routing_fakes
