// Backend: a lane's access to the node: keyspaces, timestamps and exactly-once writes.
//
// Lane's strand.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "base/mutex.h"
#include "base/random.h"
#include "base/task.h"
#include "etcd/server.pb.h"
#include "kv/format/command.h"
#include "node/node.h"
#include "server/etcd/api/keyspace.h"
#include "server/etcd/api/settings.h"
#include "shard/local/local_client.h"
#include "shard/local/session_writer.h"

namespace flotilla::etcd {

namespace pb = etcdserverpb;

// How long a request that can do without a quorum waits for one.
inline constexpr Duration kQuorumPatience = std::chrono::milliseconds(750);

// The newest timestamps that the lanes of a node have seen.
struct KnownTime {
  Mutex mutex;
  Timestamp newest ABSL_GUARDED_BY(mutex);
  MonoTime seen_at ABSL_GUARDED_BY(mutex);
  // It is kept apart, because it may be too old for a session.
  Timestamp idle ABSL_GUARDED_BY(mutex);
  // Whether a call has waited in vain for a timestamp or a leader since the last timestamp came.
  std::atomic<bool> quorum_lost = false;
};

class Backend {
 public:
  // The pointers outlive all tasks. `timeout` bounds each step of a call.
  Backend(std::string keyspace_name, Duration timeout, const Settings* settings, Node* node,
          KnownTime* known, Strand* strand, std::uint64_t seed)
      : keyspace_name_(std::move(keyspace_name)),
        timeout_(timeout),
        settings_(settings),
        node_(node),
        known_(known),
        strand_(strand),
        writer_(seed),
        random_(seed) {}

  Strand& strand() const { return *strand_; }
  const Settings& settings() const { return *settings_; }
  Random& random() { return random_; }
  Node& node() const { return *node_; }
  const LocalClient& client() const { return node_->local_client(); }
  // That of the clients without a tenant.
  const std::string& common_keyspace() const { return keyspace_name_; }
  // The deadline of a step that begins now.
  MonoTime Deadline() const { return client().Now() + timeout_; }

  // Nothing unless the keyspace exists and can be served.
  std::optional<Keyspace> FindKeyspace(const std::string& name) const;
  // Sees every earlier change of the keyspace. It creates the common one if that does not exist.
  Task<StatusOr<Keyspace>> OpenKeyspace(std::string name, MonoTime deadline = MonoTime::max());

  // A timestamp above that of every call that has ended, on any node.
  Task<StatusOr<Timestamp>> Present();
  // The same, but zero once `patience` has passed, even if the oracle waits for its disk.
  Task<Timestamp> PresentWithin(Duration patience);
  // The same, but zero after kQuorumPatience. Only the first calls of an outage wait.
  Task<Timestamp> PresentIfQuorum();
  // Whether the node knows a leader within `patience`. Only the first calls of an outage wait.
  Task<bool> AwaitLeader(Duration patience);
  // The same, but known() after a second. Status and alarms must also come from a node that has
  // lost its cluster.
  Task<Timestamp> PresentIfQuick() const;
  // The newest timestamp that this front end has seen.
  Timestamp known() const;
  // The same, or the newest that this node's replicas of the keyspace have reached.
  Timestamp NewestLocal(kv::KeyspaceId keyspace) const;
  // Like Present(), but an idle cluster writes nothing for it. While the oracle is stalled, it is
  // the newest timestamp that this node knows.
  Task<Timestamp> Recent();

  // The write is repeated through changes of the leader, and takes effect at most once.
  Task<GatewayAnswer> Write(kv::CommandView command, std::shared_ptr<const WriteGuards> guards);

  // The response waits for the other nodes. `edit` may run several times, on another strand.
  Task<Status> EditDirectory(std::function<StatusOr<DirectoryEdit>(const DirectoryImage&)> edit);

  // Brings the next two up to date with this node's copy of the directory.
  void FollowRoster();
  // Whether a client without a tenant has raised the alarm.
  bool IsRaised(pb::AlarmType alarm) const { return (raised_alarms_ >> alarm & 1U) != 0; }
  void FillHeader(std::int64_t revision, pb::ResponseHeader& header) const;

 private:
  Task<Status> CreateKeyspace(MonoTime deadline);
  void Note(Timestamp timestamp);
  // Zero unless known() is recent enough for a session.
  Timestamp KnownForSession(MonoTime now) const;

  const std::string keyspace_name_;
  const Duration timeout_;
  const Settings* const settings_;
  Node* const node_;
  KnownTime* const known_;
  Strand* const strand_;
  SessionWriter writer_;
  Random random_;
  // The last two follow from the first.
  std::shared_ptr<const internal::Roster> roster_;
  std::uint64_t alias_ = 0;
  unsigned raised_alarms_ = 0;
};

}  // namespace flotilla::etcd
