// ProgressWatch: checks that every client keeps completing its operations.
//
// Each client is judged on its own, so one that starves is found although the others are served. A
// client retries a failed operation, and reports only successes.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "base/clock.h"

namespace flotilla::sim {

class ProgressWatch {
 public:
  using Client = std::size_t;

  Client Add(std::string name, int node, MonoTime now);
  void NoteSuccess(Client client, MonoTime now) { clients_[client].last = now; }
  // The error is shown if the client then stalls.
  void NoteError(Client client, std::string error) { clients_[client].error = std::move(error); }

  // From now on, no client may go without a success for longer than `bound`.
  void Require(Duration bound, MonoTime now);
  // Nothing is required until the next Require().
  void Suspend() { bound_ = Duration::max(); }
  // Nothing is required of the clients of this node any more.
  void Excuse(int node);

  // Describes a client that has stalled; empty if there is none.
  std::string Check(MonoTime now) const;

 private:
  struct State {
    std::string name;
    int node = 0;
    MonoTime last;
    std::string error = {};
    bool excused = false;
  };

  std::vector<State> clients_;
  Duration bound_ = Duration::max();
  MonoTime since_;
};

}  // namespace flotilla::sim
