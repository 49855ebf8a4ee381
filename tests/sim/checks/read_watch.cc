#include "tests/sim/checks/read_watch.h"

#include <fmt/format.h>

#include <algorithm>

#include "kv/format/command.h"

namespace flotilla::sim {
namespace {

constexpr std::uint32_t kReadAct = 55;
constexpr Duration kBetweenReadsMax = std::chrono::milliseconds(30);
constexpr Duration kReadWithin = std::chrono::seconds(4);
constexpr int kReadKeys = 3;
constexpr char kPrefix[] = "watched";
constexpr std::array kNames = {"linearizable", "session", "bounded"};
constexpr std::array<Duration, 4> kStaleness = {Duration(0), std::chrono::milliseconds(50),
                                                std::chrono::milliseconds(400),
                                                std::chrono::seconds(3)};

}  // namespace

ReadWatch::ReadWatch(const Options& options, EventLoop* loop, SimCluster* cluster)
    : options_(options),
      loop_(loop),
      cluster_(cluster),
      roamer_({.seed = options.seed,
               .event = kReadAct,
               .between_max = kBetweenReadsMax,
               .within = kReadWithin},
              loop, cluster) {}

std::uint64_t ReadWatch::answered() const {
  return *std::min_element(answered_.begin(), answered_.end());
}

void ReadWatch::Act() {
  Random& random = roamer_.random();
  const std::optional<int> node = roamer_.AnyNode();
  const std::size_t session = random.Below(sessions_.size());
  Look look{.level = static_cast<Level>(random.Below(kLevels)),
            .keyspace = options_.keyspaces[random.Below(options_.keyspaces.size())],
            .session = session,
            .staleness_max = kStaleness[random.Below(kStaleness.size())]};
  const bool put = random.Chance(0.3);
  look.scan = random.Chance(0.2);
  const std::size_t first = random.Below(kReadKeys);
  const std::size_t count = look.scan ? kReadKeys : random.Between(1, 2);
  for (std::size_t i = 0; i < count; ++i) {
    look.keys.push_back(kPrefix + std::to_string((first + i) % kReadKeys));
  }
  const bool taken = (put || look.level == Level::kSession) && sessions_[session].busy;
  if (!node || taken) return;
  if (put) {
    Put(*node, session, look.keyspace);
  } else {
    Read(*node, std::move(look));
  }
}

void ReadWatch::Put(int node, std::size_t number, const std::string& keyspace) {
  const auto id = cluster_->node(node)->gateway().FindKeyspace(keyspace);
  if (!id) return;
  const std::string key = kPrefix + std::to_string(roamer_.random().Below(kReadKeys));
  const std::string value = std::to_string(next_value_++);
  kv::CommandView command{.keyspace = *id, .session = {}, .ops = {}};
  command.ops.push_back({.key = key, .value = value});
  Session& session = sessions_[number];
  session.busy = true;
  GatewayRequest request;
  request.call = WriteCall{.command = Bytes(kv::EncodeCommand(command))};
  request.session = session.seen;
  roamer_.Ask(node, std::move(request),
              [this, &session, name = KeyName(keyspace, key)](const GatewayAnswer& answer) {
                session.busy = false;
                if (!answer.status.ok()) return;
                const Timestamp version = answer.origin.timestamp;
                keys_[name].puts.push_back({.version = version, .at = loop_->now()});
                session.seen = answer.origin.session;
                session.versions[name] = version;
              });
}

// What the read must see of the key.
Timestamp ReadWatch::Owed(const Look& look, const std::string& key) const {
  const KeyName name(look.keyspace, key);
  const auto known = keys_.find(name);
  if (known == keys_.end()) return {};
  const Session& session = sessions_[look.session];
  // As long as the node may take it for, by a clock that is slow.
  const double slowest = 1 - static_cast<double>(options_.drift_ppm_max) / 1e6;
  const Duration age(
      static_cast<std::int64_t>(static_cast<double>(look.staleness_max.count()) / slowest));
  Timestamp owed;
  switch (look.level) {
    case Level::kLinearizable:
      owed = known->second.shown;
      break;
    case Level::kSession: {
      const auto own = session.versions.find(name);
      if (own != session.versions.end()) owed = own->second;
      break;
    }
    case Level::kBounded:
      break;
  }
  for (const Acknowledged& put : known->second.puts) {
    const bool counts = look.level == Level::kLinearizable ||
                        (look.level == Level::kSession && put.version <= session.seen) ||
                        (look.level == Level::kBounded && put.at + age < loop_->now());
    if (counts) owed = std::max(owed, put.version);
  }
  return owed;
}

void ReadWatch::Read(int node, Look look) {
  const auto id = cluster_->node(node)->gateway().FindKeyspace(look.keyspace);
  if (!id) return;
  for (const std::string& key : look.keys) look.owed[key] = Owed(look, key);
  GatewayRequest request;
  if (look.scan) {
    request.call =
        ScanCall{.request = {.keyspace = *id, .start = kPrefix, .end = std::string(kPrefix) + "~"}};
  } else if (look.keys.size() == 1) {
    request.call = GetCall{.keyspace = *id, .key = look.keys.front()};
  } else {
    request.call = BatchGetCall{.keyspace = *id, .keys = look.keys};
  }
  request.read_by = look.level == Level::kLinearizable ? ReadBy::kConfirmed : ReadBy::kAnyReplica;
  if (look.level == Level::kBounded) request.staleness_max = look.staleness_max;
  if (look.level == Level::kSession) {
    sessions_[look.session].busy = true;
    request.session = sessions_[look.session].seen;
  }
  roamer_.Ask(node, std::move(request), [this, look](const GatewayAnswer& answer) {
    if (look.level == Level::kSession) sessions_[look.session].busy = false;
    loop_->Trace(static_cast<std::uint64_t>(ReasonOf(answer.status)));
    if (answer.status.ok()) OnRead(look, answer);
  });
}

void ReadWatch::OnRead(const Look& look, const GatewayAnswer& answer) {
  ++answered_[static_cast<std::size_t>(look.level)];
  by_followers_ += answer.origin.leader ? 1 : 0;
  const NodeId node = answer.origin.node;
  if (look.level == Level::kSession) {
    Session& session = sessions_[look.session];
    if (answer.origin.session < session.seen && failure_.empty()) {
      failure_ = fmt::format("a session that had seen {} was told {}", session.seen.value(),
                             answer.origin.session.value());
    }
    session.seen = answer.origin.session;
  }
  if (const auto* page = std::get_if<kv::ScanPage>(&answer.result)) {
    std::map<std::string, Timestamp> rows;
    for (const kv::ScanRow& row : page->rows) rows[row.key] = row.version;
    for (const std::string& key : look.keys) {
      // What a page does not reach is on the next.
      if (!page->more || key < page->resume_key) Judge(look, key, rows[key], node);
    }
  } else if (const auto* got = std::get_if<kv::GetResult>(&answer.result)) {
    Judge(look, look.keys.front(), got->version, node);
  } else {
    const auto& results = std::get<std::vector<kv::GetResult>>(answer.result);
    for (std::size_t i = 0; i < results.size(); ++i) {
      Judge(look, look.keys[i], results[i].version, node);
    }
  }
}

void ReadWatch::Judge(const Look& look, const std::string& key, Timestamp version, NodeId node) {
  const KeyName name(look.keyspace, key);
  const Timestamp owed = look.owed.at(key);
  if (version < owed && failure_.empty()) {
    const std::string within =
        look.level == Level::kBounded
            ? fmt::format(" (within {} ms)", look.staleness_max.count() / 1'000'000)
            : "";
    failure_ =
        fmt::format("a {} read{} of '{}' in keyspace '{}' on node {} saw version {}, and owes {}",
                    kNames[static_cast<std::size_t>(look.level)], within, key, look.keyspace,
                    node.value(), version.value(), owed.value());
  }
  if (look.level == Level::kLinearizable) {
    Timestamp& shown = keys_[name].shown;
    shown = std::max(shown, version);
  } else if (look.level == Level::kSession) {
    Timestamp& seen = sessions_[look.session].versions[name];
    seen = std::max(seen, version);
  }
}

}  // namespace flotilla::sim
