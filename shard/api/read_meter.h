// How a front end keeps the responses of transactions within its memory. Any thread.
#pragma once

#include <cstddef>
#include <memory>
#include <vector>

#include "shard/api/gateway.h"

namespace flotilla {

// Passes a read to the gateway, with a limit on the size of its response.
class ReadMeter {
 public:
  virtual ~ReadMeter() = default;
  // `requests` has one element.
  virtual void Submit(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink) = 0;
};

// The meter of one response, whose request is repeated as a whole once there is room. A read that
// exceeds its limit fails with OVERLOADED. One call or read at a time.
class ResponseMeter : public ReadMeter {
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
