// ClientLoad: threads that use one client until the program's input ends, and look at what they
// see.
//
//   PROGRAM ENDPOINTS KEYSPACE [SCALE]    SCALE: so many times its threads and its keys
//
// For every line of input it prints a line of counts. It exits with 1, and says why, when something
// was wrong.
//
// With LOAD_TLS_DIR, it connects with the certificate of LOAD_USER from that directory.
// LOAD_PAUSE_MS slows down the programs that call PauseAndContinue().
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <set>
#include <string>

#include "base/random.h"
#include "base/status.h"
#include "client/client.h"

namespace flotilla::client {

class ClientLoad {
 public:
  virtual ~ClientLoad() = default;

  // Before the threads begin.
  virtual Status Open() { return absl::OkStatus(); }
  virtual int threads() const = 0;
  // Of one thread; until `stopped`.
  virtual void Work(int thread, Random random) = 0;
  // When the threads have ended.
  virtual void Close() {}
  // Names and numbers: "committed 3 unknown 0".
  virtual std::string Counts() const = 0;

  void Stop() { stopped_ = true; }
  bool stopped() const { return stopped_; }
  // Empty: nothing was.
  std::string wrong() const;

  // "begun 9 ended 7": nine transactions have begun, and the first seven have all been counted.
  std::string Progress() const;

 protected:
  // False once the load has stopped.
  bool PauseAndContinue() const;

  // Keeps a transaction out of Progress()'s ended ones until the end of the scope.
  class InFlight {
   public:
    explicit InFlight(ClientLoad& load);
    ~InFlight();
    InFlight(const InFlight&) = delete;
    InFlight& operator=(const InFlight&) = delete;

   private:
    ClientLoad& load_;
    std::uint64_t number_;
  };

  // The first is told, and everything ends.
  void Wrong(const std::string& what);
  // For the curious.
  void Note(const Status& status);

 private:
  std::atomic<bool> stopped_{false};
  mutable std::mutex mutex_;
  std::string wrong_;
  std::uint64_t begun_ = 0;
  std::set<std::uint64_t> in_flight_;
};

// The program, whole.
int RunLoad(int argc, char** argv,
            const std::function<std::unique_ptr<ClientLoad>(Client*, int scale)>& make);

}  // namespace flotilla::client
