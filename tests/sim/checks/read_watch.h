// ReadWatch: writes a few keys and reads them at every level, on any node, whatever happens to the
// nodes, and knows what must not come:
//
// * linearizable, also of followers: less than what was acknowledged, or shown to such a read,
//   before the read began;
// * of a session: less than what it has written or read, of any key and on any node; or than what
//   had been acknowledged at the timestamps that it has seen;
// * bounded: less than what had been acknowledged so long before, whatever clocks say.
//
// Keys are only ever put, so that of each the newest version is the one with the largest timestamp.
// Snapshots on followers are the matter of snapshot_watch.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "shard/api/gateway.h"
#include "tests/sim/loads/roamer.h"
#include "tests/sim/world/event_loop.h"
#include "tests/sim/world/sim_cluster.h"

namespace flotilla::sim {

class ReadWatch {
 public:
  struct Options {
    std::vector<std::string> keyspaces;  // by name; empty: `default`
    // Clocks run so much faster or slower than time at most: what is a second to a node.
    std::int64_t drift_ppm_max = 0;
    std::uint64_t seed = 1;
  };
  ReadWatch(const Options& options, EventLoop* loop, SimCluster* cluster);

  void Start() {
    roamer_.Start([this] { Act(); });
  }
  void End() { roamer_.End(); }

  // Reads of the level that was answered least, and of those that others than leaders answered.
  std::uint64_t answered() const;
  std::uint64_t by_followers() const { return by_followers_; }
  const std::string& failure() const { return failure_; }

 private:
  enum class Level : std::uint8_t { kLinearizable, kSession, kBounded };
  static constexpr std::size_t kLevels = 3;
  using KeyName = std::pair<std::string, std::string>;  // keyspace, key
  struct Acknowledged {
    Timestamp version;
    MonoTime at;
  };
  struct Key {
    std::vector<Acknowledged> puts;
    Timestamp shown;  // to linearizable reads
  };
  struct Session {
    bool busy = false;
    Timestamp seen;
    std::map<KeyName, Timestamp> versions;
  };
  struct Look {
    Level level = Level::kLinearizable;
    std::string keyspace;
    std::vector<std::string> keys = {};
    bool scan = false;
    std::size_t session = 0;
    Duration staleness_max{0};
    std::map<std::string, Timestamp> owed = {};  // the versions that must be seen, or newer ones
  };

  void Act();
  void Put(int node, std::size_t session, const std::string& keyspace);
  void Read(int node, Look look);
  void OnRead(const Look& look, const GatewayAnswer& answer);
  void Judge(const Look& look, const std::string& key, Timestamp version, NodeId node);
  Timestamp Owed(const Look& look, const std::string& key) const;

  const Options options_;
  EventLoop* const loop_;
  SimCluster* const cluster_;
  Roamer roamer_;
  std::map<KeyName, Key> keys_;
  std::array<Session, 4> sessions_;
  std::array<std::uint64_t, kLevels> answered_{};
  std::uint64_t by_followers_ = 0;
  std::uint64_t next_value_ = 1;
  std::string failure_;
};

}  // namespace flotilla::sim
