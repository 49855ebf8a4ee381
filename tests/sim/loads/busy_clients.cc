#include "tests/sim/loads/busy_clients.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <utility>

#include "etcd/server.pb.h"
#include "kv/format/command.h"
#include "shard/api/one_answer.h"

namespace flotilla::sim {
namespace {

constexpr ProcessId kBusyProcess = 960;
constexpr std::uint64_t kHotKeys = 12;
constexpr std::int64_t kLongLease = 7;
constexpr Duration kBusyPauseMax = std::chrono::milliseconds(20);

constexpr std::array kBusyKindNames{"batch",
                                    "locking transaction",
                                    "etcd transaction",
                                    "transaction on two keys",
                                    "put",
                                    "leased put",
                                    "list",
                                    "watch event",
                                    ""};

}  // namespace

BusyClients::BusyClients(EventLoop* loop, SimCluster* cluster, ProgressWatch* progress,
                         std::uint64_t seed)
    : caller_(loop, cluster, kBusyProcess, seed), progress_(progress) {}

Task<> BusyClients::RunPrepare(bool sharded) {
  KeyspaceSpec spec{.name = "etcd", .revision_origin = Timestamp()};
  if (sharded) spec.split_keys = {"hot/e", "hot/i", "own/3"};
  const Client client{.target = {.node = 0, .life = caller_.cluster().life(0)}};
  Status status = co_await caller_.Call<Status>(
      client.target, [&](Node& node, MonoTime deadline, NodeCaller::Reply<Status> reply) {
        node.ChangeDirectory(CreateKeyspaceCall{spec}, deadline,
                             [this, reply](const DirectoryAnswer& answer) {
                               keyspace_ = answer.keyspace;
                               reply(answer.status);
                             });
      });
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_id(kLongLease);
  grant.set_ttl(600);
  if (status.ok()) status = co_await Invoke(client, "lease/grant", &grant);
  if (!status.ok()) caller_.Fail("the keyspace could not be prepared: " + status.ToString());
  ready_ = true;
}

void BusyClients::Start(Kind kind, int node) {
  Client client{.target = {.node = node, .life = caller_.cluster().life(node)}};
  if (kind == Kind::kHoldLease) return caller_.Spawn(HoldLease(client));
  client.id =
      progress_->Add(kBusyKindNames.at(static_cast<std::size_t>(kind)), node, caller_.now());
  caller_.Spawn(kind == Kind::kWatch ? Watch(client) : Repeat(kind, client));
}

Task<> BusyClients::Repeat(Kind kind, Client client) {
  const auto start = [&] {
    switch (kind) {
      case Kind::kBatch:
        return Batch(client);
      case Kind::kLocking:
        return Locking(client);
      case Kind::kEtcdTxn: {
        std::array bounds{AnyHotKey(), AnyHotKey()};
        return EtcdTxn(client, std::move(bounds), {AnyHotKey(), AnyHotKey()});
      }
      case Kind::kPair:
        return EtcdTxn(client, {"hot/a", ""}, {"hot/a", "hot/l"});
      case Kind::kList:
        return List(client);
      default:
        return Put(client, kind == Kind::kLeasedPut ? kLongLease : 0);
    }
  };
  while (caller_.Runs(client.target)) {
    const Status status = co_await start();
    if (status.ok()) {
      progress_->NoteSuccess(client.id, caller_.now());
    } else {
      progress_->NoteError(client.id, std::string(MessageOf(status)));
    }
    co_await SleepFor(caller_.UpTo(kBusyPauseMax));
  }
}

std::string BusyClients::AnyHotKey() {
  return fmt::format("hot/{:c}", static_cast<char>('a' + caller_.random().Below(kHotKeys)));
}

Task<Status> BusyClients::Batch(Client client) {
  Random& random = caller_.random();
  const std::array keys{AnyHotKey(), AnyHotKey(), AnyHotKey()};
  kv::CommandView command{.keyspace = keyspace_,
                          .session = {.client = ClientId(random.Next() | 1), .sequence = 1}};
  if (keys[0] < keys[1] && random.Chance(0.2)) {
    command.ops.push_back({.kind = kv::WriteKind::kDeleteRange, .key = keys[0], .end = keys[1]});
  } else {
    for (std::size_t i = random.Below(keys.size()); i < keys.size(); ++i) {
      command.ops.push_back({.key = keys.at(i), .value = "v"});
    }
  }
  Status status = co_await caller_.Call<Status>(
      client.target, [&](Node& node, MonoTime deadline, NodeCaller::Reply<Status> reply) {
        std::vector<GatewayRequest> requests(1);
        requests[0].deadline = deadline;
        requests[0].call = WriteCall{.command = Bytes(kv::EncodeCommand(command))};
        node.gateway().Submit(std::move(requests),
                              std::make_shared<OneAnswer>(
                                  [reply](const GatewayAnswer& answer) { reply(answer.status); }));
      });
  co_return status;
}

Task<Status> BusyClients::Locking(Client client) {
  using Begun = StatusOr<std::shared_ptr<Transaction>>;
  const Begun txn = co_await caller_.Call<Begun>(
      client.target, [](Node& node, MonoTime deadline, NodeCaller::Reply<Begun> reply) {
        node.transactions().Begin({.locking = flotilla::Locking::kPessimistic}, deadline,
                                  std::move(reply));
      });
  if (!txn.ok()) co_return txn.status();
  std::array keys{AnyHotKey(), AnyHotKey()};
  std::ranges::sort(keys);
  for (const std::string& key : keys) {
    const Status written = co_await caller_.Call<Status>(
        client.target, [&](Node&, MonoTime deadline, NodeCaller::Reply<Status> reply) {
          (*txn)->Write({{.keyspace = keyspace_, .key = key}}, deadline, std::move(reply));
        });
    if (!written.ok()) co_return written;
  }
  const StatusOr<Timestamp> committed =
      co_await caller_.Commit(NodeCaller::OpenTransaction{.target = client.target, .txn = *txn});
  co_return committed.status();
}

Task<Status> BusyClients::EtcdTxn(Client client, std::array<std::string, 2> bounds,
                                  std::array<std::string, 2> keys) {
  etcdserverpb::TxnRequest txn;
  etcdserverpb::Compare& compare = *txn.add_compare();
  compare.set_key(bounds[0]);
  if (bounds[0] < bounds[1]) compare.set_range_end(bounds[1]);
  compare.set_result(etcdserverpb::Compare::LESS);
  compare.set_version(INT64_MAX);
  txn.add_success()->mutable_request_put()->set_key(keys[0]);
  if (keys[1] != keys[0]) txn.add_success()->mutable_request_put()->set_key(keys[1]);
  Status status = co_await Invoke(client, "kv/txn", &txn);
  co_return status;
}

Task<Status> BusyClients::Put(Client client, std::int64_t lease) {
  etcdserverpb::PutRequest put;
  put.set_key(fmt::format("own/{}/{}", caller_.random().Below(6), client.id));
  put.set_lease(lease);
  Status status = co_await Invoke(client, "kv/put", &put);
  co_return status;
}

Task<Status> BusyClients::List(Client client) {
  etcdserverpb::RangeRequest range;
  range.set_key("own/");
  range.set_range_end("own0");
  Status status = co_await Invoke(client, "kv/range", &range);
  co_return status;
}

Task<Status> BusyClients::Invoke(Client client, const char* path, const etcd::Message* request) {
  const auto call = EtcdCall::Start(caller_.cluster(), client.target.node, path, request);
  co_await call->Changed();
  co_return call->end().value_or(Status());
}

Task<> BusyClients::Watch(Client client) {
  if (!caller_.Runs(client.target)) co_return;
  // Like Kubernetes, it requires a leader. It is not opened again, so its end is a stall.
  const auto call = EtcdCall::Start(caller_.cluster(), client.target.node, "watch", nullptr,
                                    /*require_leader=*/true);
  etcdserverpb::WatchRequest request;
  request.mutable_create_request()->set_key("own/");
  request.mutable_create_request()->set_range_end("own0");
  call->Request(request);
  while (!call->end()) {
    co_await call->Changed();
    const auto response = call->Take<etcdserverpb::WatchResponse>();
    if (response && !response->events().empty()) progress_->NoteSuccess(client.id, caller_.now());
  }
  progress_->NoteError(client.id, "the watch ended: " + call->end()->ToString());
}

Task<> BusyClients::HoldLease(Client client) {
  using Granted = StatusOr<LeaseInfo>;
  using Renewed = StatusOr<std::vector<Duration>>;
  const Granted lease = co_await caller_.Call<Granted>(
      client.target, [](Node& node, MonoTime deadline, NodeCaller::Reply<Granted> reply) {
        node.leases().Grant({.ttl = kLeaseTtl}, deadline, std::move(reply));
      });
  if (!lease.ok()) co_return caller_.Fail("no lease was granted: " + lease.status().ToString());
  co_await SleepFor(caller_.UpTo(kLeaseTtl / 3));
  for (MonoTime next = caller_.now(); caller_.Runs(client.target);) {
    const Renewed ttls = co_await caller_.Call<Renewed>(
        client.target, [&](Node& node, MonoTime deadline, NodeCaller::Reply<Renewed> reply) {
          node.leases().KeepAlive({lease->id}, {.deadline = deadline}, std::move(reply));
        });
    if (ttls.ok() && ttls->front() == Duration(0)) {
      co_return caller_.Fail(
          fmt::format("a lease ended before {:.3f} s, although its holder kept "
                      "trying to renew it",
                      InSeconds(caller_.now().time_since_epoch())));
    }
    // After a slow attempt it still pauses, as a client does that reconnects.
    next = std::max(next + kLeaseTtl / 3, caller_.now() + kLeaseTtl / 10);
    co_await SleepFor(next - caller_.now());
  }
}

}  // namespace flotilla::sim
