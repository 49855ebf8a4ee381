// FeedClient: one stream of watches, as a client keeps it. It connects to any node, passes the
// updates to each watch's FeedMirror, and resumes after a failure or the end of its node.
//
// Its methods run in one task of the NodeCaller.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <vector>

#include "tests/sim/checks/feed_mirror.h"
#include "tests/sim/loads/node_caller.h"

namespace flotilla::sim {

class FeedClient {
 public:
  // What Poll() has found, apart from the mirrors' contents.
  struct News {
    // The watches from now that have got their start timestamp.
    std::vector<std::size_t> started;
    // The watches that have ended with TIMESTAMP_TOO_OLD. The owner must call Restart().
    std::vector<std::size_t> too_old;
    std::uint64_t events = 0;
  };

  FeedClient(NodeCaller* caller, const std::vector<WatchSpec>& specs);

  // Opens a stream on a running node, and starts or resumes all watches on it.
  void Connect(NodeCaller::Target target);
  void Disconnect();
  bool connected() const { return stream_ != nullptr; }

  // Processes the updates that have arrived. It disconnects after an error that allows resuming.
  News Poll();
  // Reports all processed updates as consumed.
  void Consume();
  // Cancels a watch, and resumes it on the same stream.
  void Replace(std::size_t watch);
  // Starts a watch again from now, with a snapshot and an empty mirror.
  void Restart(std::size_t watch);

  std::vector<FeedMirror>& mirrors() { return mirrors_; }

 private:
  struct Inbox;

  void Add(std::size_t watch);
  void Process(const WatchUpdate& update, News& news);

  NodeCaller* const caller_;
  std::vector<FeedMirror> mirrors_;
  std::uint64_t next_id_ = 1;
  std::size_t unconsumed_bytes_ = 0;
  std::shared_ptr<Inbox> inbox_;
  std::unique_ptr<WatchStream> stream_;
  SimCluster::EndHook end_hook_;
};

}  // namespace flotilla::sim
