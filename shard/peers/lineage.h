// Lineage: how a peer tells the continuation of a data directory from a copy of it.
//
// Every start of a process on a data directory is an incarnation with a random id. The directory
// records its latest starts, and every peer records the last incarnation that it has accepted. A
// process continues the node only if its lineage contains that incarnation, and if the start that
// followed it found at least as much log as the peer has seen it make durable.
//
// Pure data and functions.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "raft/transport/transport.h"

namespace flotilla {

namespace internal {
class NodeLineage;
}

struct Lineage {
  struct Start {
    raft::Incarnation incarnation;
    // The end of the write-ahead log when the process started.
    raft::LogPosition log_position;

    bool operator==(const Start&) const = default;
  };
  static constexpr std::size_t kStartsMax = 128;

  // The number of starts so far. It is at least starts.size().
  std::uint64_t generation = 0;
  // The latest starts, oldest first.
  std::vector<Start> starts;

  // The incarnation of the last start; zero before the first.
  raft::Incarnation current() const {
    return starts.empty() ? raft::Incarnation() : starts.back().incarnation;
  }
  void Append(const Start& start);

  bool operator==(const Lineage&) const = default;
};

// What a node has seen of the last incarnation that it has accepted of a peer.
struct Witness {
  std::uint64_t generation = 0;
  raft::Incarnation incarnation;
  // The highest log position that the incarnation has called durable.
  raft::LogPosition log_position;

  bool operator==(const Witness&) const = default;
};

enum class Descent : std::uint8_t {
  kSame,        // It is the witnessed incarnation.
  kSuccessor,   // It continues that incarnation, or is too many starts ahead to be checked.
  kOlder,       // It has had fewer starts: an older copy, or a late message of an earlier start.
  kDiverged,    // It comes from a copy that was made before the witnessed incarnation started.
  kRolledBack,  // It comes from a copy that was made while the witnessed incarnation ran.
};

// `lineage` has at least one start.
Descent DescentOf(const Lineage& lineage, const Witness& witness);

void EncodeLineage(const Lineage& lineage, internal::NodeLineage& out);
// Returns false if the message has no start or contradicts itself.
bool DecodeLineage(const internal::NodeLineage& in, Lineage& lineage);

}  // namespace flotilla
