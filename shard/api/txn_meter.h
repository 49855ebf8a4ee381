// How a front end keeps transactions within its memory. Any thread.
#pragma once

#include <cstddef>
#include <memory>
#include <vector>

#include "shard/api/gateway.h"

namespace flotilla {

class TxnMeter {
 public:
  virtual ~TxnMeter() = default;
  // Passes one read to the gateway, with a limit on the size of its response.
  virtual void Submit(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink) = 0;
  // The transaction now buffers this much, or must end if the result is false. One call at a time.
  virtual bool HoldWrites(std::size_t /*bytes*/) { return true; }
};

// The meter of one response, whose request is repeated as a whole once there is room. A read that
// exceeds its limit fails with OVERLOADED. One call or read at a time.
class ResponseMeter : public TxnMeter {
 public:
  virtual bool HasRoom(std::size_t bytes) = 0;
  // Whether a read or HasRoom() has failed since the last wait.
  virtual bool exceeded() const = 0;
  // After an error the request must not be repeated.
  virtual void AwaitRoom(MonoTime deadline, UniqueFunction<void(Status)> done) = 0;
  // The transport has the response.
  virtual void Release() = 0;
};

}  // namespace flotilla
