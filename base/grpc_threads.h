// GrpcThreads: gRPC's callback threads as this process needs them.
//
// gRPC 1.51 runs the callbacks of all servers and channels on threads of its own, half as many as
// there are cores, but at least two. They begin with the first call and end with the last channel
// or server that has used them. Whoever uses callbacks holds one of these meanwhile, because:
//
// * that end must not come on one of those threads, which would be joined to itself; channels do
//   end there. So this keeps a channel of its own, to nowhere.
// * they take turns at waiting for the network: whoever gets an event first wakes another to wait
//   instead. Where there are two threads for less than six cores this costs twice the switches
//   between threads, and a quarter of the CPU time of a single write. So one of the two is kept
//   from that while this lives. Callbacks never block, as gRPC itself demands.
// * one that has had nothing to do for a second sleeps for 100 ms, whatever arrives. The one that
//   is kept sees to it that the other always has something to do.
//
// Any number may live at a time; any thread but gRPC's own may create and destroy them.
#pragma once

#include <memory>

namespace flotilla {

class GrpcThreads {
 public:
  // False with current gRPC, which runs callbacks on its event engine. The object then does
  // nothing.
  static bool AreNeeded();

  GrpcThreads();
  ~GrpcThreads();
  GrpcThreads(const GrpcThreads&) = delete;
  GrpcThreads& operator=(const GrpcThreads&) = delete;

 private:
  class Calls;
  const std::unique_ptr<Calls> calls_;
};

}  // namespace flotilla
