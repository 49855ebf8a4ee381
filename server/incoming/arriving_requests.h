// ArrivingRequests: bounds the memory of requests that have arrived only in part.
//
// gRPC's own remedy for a flood of them, the resource quota, cancels any stream on any connection.
// So each read is listed here until its message is complete. gRPC does not tell how much of one has
// arrived, which is estimated from the kernel's counters. The excess is canceled on the
// connections that have the most, and so is a unary request that seems far too large, since gRPC
// would notice only at its end.
//
// Any thread.
#pragma once

#include <grpcpp/grpcpp.h>

#include <cstddef>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/executor.h"
#include "base/mutex.h"
#include "server/memory/memory_queue.h"
#include "server/net/connection_counters.h"

namespace flotilla {

// A connection's incomplete bytes are attributed to the first of these kinds that it has.
enum class ReadKind : std::uint8_t { kUnary, kLargeMessages, kSmallMessages };

class ArrivingRequests {
  struct Entry {
    grpc::ServerContextBase* context = nullptr;
    ReadKind kind = ReadKind::kUnary;
    // It is set by the first check that sees the entry. The later ones count the entry as slow.
    std::string address = {};
    // Since it became slow: the first count of bytes from its connection, and the most calls there.
    std::uint64_t received_before = 0;
    std::size_t calls = 0;
    bool refused = false;
  };

 public:
  struct Options {
    // While memory is short. Otherwise unary requests get twice as much, and streams do not count.
    std::size_t bytes_max = 0;
    std::size_t message_bytes_max = 0;
    MemoryPressure pressure;
    // For unary calls. Streams end with UNAVAILABLE, since earlier messages may have had an effect.
    grpc::Status refusal;
  };
  using Position = std::list<Entry>::iterator;

  ArrivingRequests(Executor& executor, Options options)
      : options_(std::move(options)), strand_(executor.NewStrand("arrivals")) {}

  const Options& options() const { return options_; }
  grpc::Status RefusalOf(ReadKind kind) const;
  // Call it before gRPC gets the descriptor.
  void AddConnection(int descriptor) ABSL_LOCKS_EXCLUDED(mutex_);
  Position Add(grpc::ServerContextBase* context, ReadKind kind) ABSL_LOCKS_EXCLUDED(mutex_);
  // Returns false if the call was canceled, and so must not use its message of `bytes`.
  bool Remove(Position position, std::size_t bytes) ABSL_LOCKS_EXCLUDED(mutex_);

 private:
  using ByConnection = std::map<std::string, std::vector<Entry*>>;
  // Reads and their estimated bytes, by the number of older reads on their connection.
  using ByRank = std::multimap<std::size_t, std::pair<Entry*, std::size_t>>;
  struct Backlog {
    std::uint64_t received = 0;
    // The bytes of the messages that were completed since the previous check.
    std::uint64_t completed = 0;
    std::uint64_t incomplete = 0;
  };

  static ByConnection FindSlow(std::list<Entry>& entries);
  void RankUnary(const ByConnection& slow, bool is_short, ByRank& ranks)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void RankStreams(const ByConnection& slow_unary, ByRank& ranks)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  std::vector<Entry*> FindExcess(bool is_short) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void RefuseExcess() ABSL_LOCKS_EXCLUDED(mutex_);
  void ScheduleCheck(Duration after) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const Options options_;
  Mutex mutex_;
  std::list<Entry> unary_ ABSL_GUARDED_BY(mutex_);
  std::list<Entry> streams_ ABSL_GUARDED_BY(mutex_);
  ConnectionCounters counters_ ABSL_GUARDED_BY(mutex_);
  // An idle stream has a read too, so streams count only for what their connection has received
  // beyond complete messages. It is empty unless memory is short.
  std::map<std::string, Backlog> backlogs_ ABSL_GUARDED_BY(mutex_);
  std::size_t checks_ ABSL_GUARDED_BY(mutex_) = 0;
  bool check_scheduled_ ABSL_GUARDED_BY(mutex_) = false;
  const std::unique_ptr<Strand> strand_;
};

}  // namespace flotilla
