// Server: a node over the real world, with its services. What main() runs.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "base/function.h"
#include "base/status.h"
#include "server/config/config.h"

namespace flotilla {

class Server {
 public:
  // Whether a started node serves requests, or else why not.
  enum class Phase : std::uint8_t {
    kBootstrapping,
    kJoining,
    kNoLeader,
    kServing,
    kSlowDisk,
    kRemoved,
  };

  // The warning that Start() would log if the caches are too large for this machine.
  static std::optional<std::string> MemoryWarning(const Config& config);

  // Opens the data directory and listens. Call it once per process: it takes over `stderr`.
  // `on_fatal` is called once if the node cannot go on.
  static StatusOr<std::unique_ptr<Server>> Start(const Config& config, const std::string& version,
                                                 UniqueFunction<void(Status)> on_fatal);
  ~Server();

  // Call it before Stop(). It does not block.
  Phase phase() const;

  // Opens the log's file anew, which was moved away; without one nothing happens.
  void ReopenLog();

  // Hands leaderships over, answers what is open, joins everything.
  void Stop();

 private:
  struct Parts;
  explicit Server(std::unique_ptr<Parts> parts);
  std::unique_ptr<Parts> parts_;
};

}  // namespace flotilla
