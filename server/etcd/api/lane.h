// Lane: a strand on which the tasks of calls run, with a write session of its own.
//
// The public methods may be called from any thread.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string_view>

#include "server/etcd/api/context.h"
#include "server/etcd/api/frontend.h"

namespace flotilla::etcd {

class Lane {
 public:
  // `shared` outlives it. No other lane of the cluster may have the same seed.
  Lane(std::string_view name, const Frontend::Options& options, const Frontend::World& world,
       SharedState* shared, std::uint64_t seed);

  // Ends the call at once unless it is `admitted`. Either way it closes the context.
  void Start(Invocation invocation, Context context, Status admitted);
  void Post(Closure closure) { strand_->Post(std::move(closure)); }
  // See Frontend.
  void PublishMember();
  void Drain();
  void Stop(Closure done);

 private:
  void End(const Invocation& invocation, const Status& status, Message* response, Duration took);
  Task<> Serve(Invocation invocation, Context context);
  Task<Status> Run(Invocation* invocation, Context* context, Message* response);
  // Sets SharedState::has_served.
  Task<> AwaitService();
  // Runs while any call requires a leader.
  Task<> MonitorLeader();

  SharedState* const shared_;
  const std::unique_ptr<Strand> strand_;
  Backend backend_;
  // The calls that last, by a serial number.
  std::map<std::uint64_t, const Invocation*> lasting_;
  std::uint64_t next_serial_ = 0;
  bool monitoring_ = false;
  bool draining_ = false;
  TaskScope scope_;
};

}  // namespace flotilla::etcd
