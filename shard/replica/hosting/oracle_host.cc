#include "shard/replica/hosting/oracle_host.h"

#include <utility>
#include <vector>

#include "base/coding.h"
#include "shard/api/one_answer.h"
#include "shard/directory/edits.h"
#include "shard/oracle/voters_clocks.h"
#include "shard/replica/replica.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

// No release writes the window's end further ahead of the store's time than this.
constexpr std::chrono::seconds kWindowLeadMax{5};
static_assert(TimestampOracle::kAheadOfSlowMoves <= kWindowLeadMax);

}  // namespace

OracleHost::OracleHost(World world)
    : world_(std::move(world)),
      store_clock_(world_.clock),
      server_(ServerWorld()),
      client_(ClientWorld()) {
  world_.calls->Handle(
      raft::PeerMethod::kOracleHandover,
      [this](NodeId, std::uint64_t, const Bytes& body, const raft::PeerCalls::Reply&) {
        if (body.size() != 3 * sizeof(std::uint64_t)) return;
        const auto field = [&](std::size_t number) {
          return LoadFixed64(body.view().data() + number * sizeof(std::uint64_t));
        };
        server_.OnHandover(raft::Term(field(0)), {Timestamp(field(1)), Timestamp(field(2))});
      });
}

void OracleHost::OnDirectoryChange() {
  server_.OnRow();
  const Timestamp end = world_.directory->image()->window().end;
  const Timestamp lead = TimestampAt(kWindowLeadMax);
  if (end > lead) store_clock_.Note(Timestamp(end - lead));
}

void OracleHost::OnDirectoryLeader(NodeId leader, bool self) {
  if (!self) server_.OnDeposed();
  if (!self && leader) HandOverTo(leader);
  client_.OnLeader();
}

void OracleHost::HandOverTo(NodeId leader) {
  const std::shared_ptr<Replica> replica = world_.replicas->Find(kDirectoryGroup);
  if (!replica || world_.directory->image()->cluster_version() < kLeasedPutsVersion) return;
  const raft::Term term = replica->group().term();
  const std::optional<TimestampOracle::Rest> rest = server_.GiveUpBefore(term);
  if (!rest) return;
  std::string body;
  for (const std::uint64_t field : {term.value(), rest->next.value(), rest->end.value()}) {
    AppendFixed64(body, field);
  }
  world_.calls->Notify(leader, raft::PeerMethod::kOracleHandover, 0, Bytes(std::move(body)));
}

OracleServer::World OracleHost::ServerWorld() {
  OracleServer::World server;
  server.clock = world_.clock;
  server.confirm = [this](const OracleAsker& asker,
                          UniqueFunction<void(StatusOr<raft::Term>)> done) {
    const std::shared_ptr<Replica> replica = world_.replicas->Find(kDirectoryGroup);
    const Timestamp floor = world_.floor();
    if (replica && (!floor || world_.directory->image()->window().end >= floor)) {
      replica->ConfirmLeadership(asker, std::move(done));
    } else {
      done(NotLeaderError(kDirectoryGroup, NodeId()));
    }
  };
  server.row = [this] { return world_.directory->image()->window().end; };
  server.move_row = std::bind_front(&OracleHost::MoveWindow, this);
  server.ask_clocks = std::bind_front(&OracleHost::AskVotersClocks, this);
  server.after = [this](Duration delay, Closure closure) {
    world_.control->After(delay, std::move(closure));
  };
  return server;
}

OracleClient::World OracleHost::ClientWorld() {
  OracleClient::World client;
  client.clock = world_.clock;
  client.strand = world_.control;
  client.calls = world_.calls;
  client.server = &server_;
  client.leader = [this] {
    const std::shared_ptr<Replica> replica = world_.replicas->Find(kDirectoryGroup);
    return replica && !replica->leads() ? replica->leader() : NodeId();
  };
  client.leads = [this] { return world_.replicas->Leads(kDirectoryGroup); };
  client.term = [this] {
    const std::shared_ptr<Replica> replica = world_.replicas->Find(kDirectoryGroup);
    return replica ? replica->group().term() : raft::Term();
  };
  return client;
}

// A rollback restarts all nodes, so the abandoned history lies between the row and the start of
// this process.
std::string OracleHost::EncodeMove(const TimestampOracle::Move& move) const {
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  const auto uptime = std::chrono::ceil<std::chrono::microseconds>(world_.clock->Now() - started_);
  const std::chrono::microseconds start = OracleTime::Of(move.first) - uptime;
  if (!move.from || start <= OracleTime::Of(move.from) ||
      image->cluster_version() < kWholeBackupsVersion) {
    return EncodeWindowMove({move.from}, {move.to});
  }
  // Clients name the revision before the first write.
  const Timestamp end = TimestampAt(std::min<std::chrono::microseconds>(
      OracleTime::Of(move.first) - std::chrono::milliseconds(1), start + kWindowLeadMax));
  return EncodeWindowMove({move.from}, {move.to}, {move.from, end}, *image);
}

// This bypasses the gateway, which refuses requests under overload: all writes wait for this one.
void OracleHost::MoveWindow(const TimestampOracle::Move& move,
                            UniqueFunction<void(const Status&)> done) {
  const std::shared_ptr<Replica> replica = world_.replicas->Find(kDirectoryGroup);
  if (!replica) {
    done(NotLeaderError(kDirectoryGroup, NodeId()));
    return;
  }
  std::vector<GatewayRequest> requests(1);
  requests[0].deadline = MonoTime::max();
  requests[0].call = WriteCall{.command = Bytes(EncodeMove(move))};
  std::vector<Ticket> tickets(1);
  auto sink =
      std::make_shared<OneAnswer>([this, weak = std::weak_ptr(replica),
                                   done = std::move(done)](const GatewayAnswer& answer) mutable {
        done(answer.status);
        // The handover has waited for this move.
        const std::shared_ptr<Replica> directory = weak.lock();
        const NodeId successor = directory && !directory->leads() ? directory->leader() : NodeId();
        if (successor) HandOverTo(successor);
      });
  tickets[0].batch = std::make_shared<PendingBatch>(std::move(requests), std::move(sink));
  tickets[0].group = kDirectoryGroup;
  replica->Submit(std::move(tickets));
}

void OracleHost::AskVotersClocks(
    UniqueFunction<void(std::optional<std::chrono::microseconds>)> done) {
  VotersClocks voters{
      .clock = world_.clock, .calls = world_.calls, .self = world_.self(), .voters = {}};
  if (const std::shared_ptr<Replica> replica = world_.replicas->Find(kDirectoryGroup)) {
    voters.voters = replica->configuration().voters;
  }
  AskClocks(voters, [this, done = std::move(done)](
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
}

}  // namespace flotilla
