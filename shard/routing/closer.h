// Closer: keeps replicas that are read from whole up to about now, at next to no cost.
//
//   reads ──▶ Add() ─── every so often, while reads come ──▶ one timestamp of the oracle
//                                                                │ one message to each node that
//                                                                leads
//      ClosedTimes ◀── "whole up to t once entry i is applied" ──┘ some of these groups
//
// Why it holds. The timestamp t is the oracle's, and was given before the leader was asked. What
// the leader gives timestamps to afterwards gets larger ones, since it asks for them after that;
// those that were on their way to it are waited for (Replica::Close). Nor does another leader give
// smaller ones: the asker's replica was in the leader's term when t was there already, and so was
// the leader; of three voters that is a majority, so no later leader had been elected by then.
// For a learner, which is no voter's word, the leader has a follower ask. Where that does not
// suffice either, it asks them all for a read index.
//
// Nobody asks, and nothing is sent, while nobody reads. A group that sleeps is not woken.
//
// Place in the picture: one per node, beside its router; any thread.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "raft/peer_calls.h"
#include "shard/oracle/timestamp_source.h"
#include "shard/replica/replica.h"

namespace flotilla {

class Closer {
 public:
  struct World {
    const Clock* clock = nullptr;
    Strand* strand = nullptr;  // for timers
    raft::PeerCalls* calls = nullptr;
    TimestampSource* oracle = nullptr;
    // The replica of a group here; null: there is none.
    std::function<std::shared_ptr<Replica>(GroupId)> find;
  };
  // Answers other nodes as well.
  explicit Closer(World world);

  // This replica is read from.
  void NoteRead(const std::shared_ptr<Replica>& replica) {
    if (replica->closed().Want(world_.clock->Now())) Add(replica);
  }
  void Stop();

 private:
  using Replicas = std::vector<std::shared_ptr<Replica>>;

  void Add(const std::shared_ptr<Replica>& replica);
  void Round();
  void Ask(Timestamp at, MonoTime asked, const std::map<NodeId, Replicas>& by_leader);
  // `on_behalf_of`: who wants to know; zero: the sender.
  void OnClose(NodeId from, NodeId on_behalf_of, const Bytes& body);
  void OnClosed(const Bytes& body);

  const World world_;
  std::mutex mutex_;
  std::vector<std::weak_ptr<Replica>> read_;           // from
  std::deque<std::pair<Timestamp, MonoTime>> rounds_;  // the last ones
  bool armed_ = false;
  bool stopped_ = false;
  // Timers may outlive this object by a moment; they ask here first.
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace flotilla
