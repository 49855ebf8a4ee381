// The timestamp oracle, as it is tied to this node's replica of the directory's group.

#include <chrono>
#include <optional>
#include <utility>

#include "shard/api/one_answer.h"
#include "shard/directory/edits.h"
#include "shard/node/node_impl.h"
#include "shard/oracle/voters_clocks.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

// No release writes the window's end further ahead of the store's time than this.
constexpr std::chrono::seconds kWindowLeadMax{5};

}  // namespace

void NodeImpl::MakeOracle() {
  OracleServer::World server;
  server.clock = world_.clock;
  server.confirm = [this](const OracleAsker& asker,
                          UniqueFunction<void(StatusOr<raft::Term>)> done) {
    ConfirmOracle(asker, std::move(done));
  };
  server.row = [this] { return map_.image()->window().end; };
  server.move_row = [this](const TimestampOracle::Move& move,
                           UniqueFunction<void(const Status&)> done) {
    MoveWindow(move, std::move(done));
  };
  server.ask_clocks = [this](UniqueFunction<void(std::optional<std::chrono::microseconds>)> done) {
    VotersClocks world{
        .clock = world_.clock, .calls = calls_.get(), .self = router_->self(), .voters = {}};
    if (const std::shared_ptr<Replica> replica = FindReplica(kDirectoryGroup)) {
      world.voters = replica->configuration().voters;
    }
    AskClocks(world, [this, done = std::move(done)](
                         std::optional<std::chrono::microseconds> reached) mutable {
      const std::chrono::microseconds wall = world_.clock->WallNow();
      if (!reached) {
        world_.logger->warn(
            "too few directory voters reported their clocks: cluster time continues from its last "
            "value until enough do");
      } else if (wall > *reached + OracleTime::kAheadMax) {
        world_.logger->warn(
            "this node's clock is {} s ahead of the majority, which cluster time follows: correct "
            "this node's clock",
            std::chrono::duration_cast<std::chrono::seconds>(wall - *reached).count());
      }
      done(reached);
    });
  };
  server.after = [this](Duration delay, Closure closure) {
    control_->After(delay, std::move(closure));
  };
  oracle_ = std::make_unique<OracleServer>(std::move(server));
  WatchDirectory([this] {
    oracle_->OnRow();
    const Timestamp row = map_.image()->window().end;
    const Timestamp lead = TimestampAt(kWindowLeadMax);
    if (row > lead) store_clock_.Note(Timestamp(row - lead));
  });
  lease_promise_ =
      std::make_unique<LeasePromise>(options_.leases ? options_.election_timeout : Duration(0),
                                     LeasePromise::World{.files = world_.env->GetFileSystem(),
                                                         .directory = directory_->path(),
                                                         .clock = world_.clock,
                                                         .disk = disk_.get(),
                                                         .logger = world_.logger});
  OracleClient::World client;
  client.clock = world_.clock;
  client.strand = control_.get();
  client.calls = calls_.get();
  client.server = oracle_.get();
  client.leader = [this] {
    const std::shared_ptr<Replica> replica = FindReplica(kDirectoryGroup);
    return replica && !replica->leads() ? replica->leader() : NodeId();
  };
  client.leads = [this] {
    const std::shared_ptr<Replica> replica = FindReplica(kDirectoryGroup);
    return replica && replica->leads();
  };
  client.term = [this] {
    const std::shared_ptr<Replica> replica = FindReplica(kDirectoryGroup);
    return replica ? replica->group().term() : raft::Term();
  };
  timestamps_ = std::make_unique<OracleClient>(std::move(client));
}

void NodeImpl::ConfirmOracle(const OracleAsker& asker,
                             UniqueFunction<void(StatusOr<raft::Term>)> done) {
  if (const std::shared_ptr<Replica> replica = FindReplica(kDirectoryGroup)) {
    replica->ConfirmLeadership(asker, std::move(done));
  } else {
    done(NotLeaderError(kDirectoryGroup, NodeId()));
  }
}

// Not by the gateway, which turns requests away while there are too many: writes wait for this one.
void NodeImpl::MoveWindow(const TimestampOracle::Move& move,
                          UniqueFunction<void(const Status&)> done) {
  const std::shared_ptr<Replica> replica = FindReplica(kDirectoryGroup);
  if (!replica) {
    done(NotLeaderError(kDirectoryGroup, NodeId()));
    return;
  }
  std::vector<GatewayRequest> requests(1);
  requests[0].deadline = MonoTime::max();
  requests[0].call = WriteCall{
      .command = Bytes(EncodeWindowMove(TimestampWindow{move.from}, TimestampWindow{move.to}))};
  std::vector<Ticket> tickets(1);
  auto sink = std::make_shared<OneAnswer>(
      [done = std::move(done)](const GatewayAnswer& answer) mutable { done(answer.status); });
  tickets[0].batch = std::make_shared<PendingBatch>(std::move(requests), std::move(sink));
  tickets[0].group = kDirectoryGroup;
  replica->Submit(std::move(tickets));
}

}  // namespace flotilla
