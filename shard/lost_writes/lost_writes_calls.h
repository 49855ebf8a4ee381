// LostWritesCalls: what is kept of lost writes (lost_writes.h), on whatever node, asked anywhere.
//
// Place in the picture: one per node; between its API and the files, its own and those of others.
#pragma once

#include <functional>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "base/function.h"
#include "raft/peer_calls.h"
#include "shard/lost_writes/lost_writes.h"

namespace flotilla {

struct LostListing {
  std::vector<std::pair<NodeId, LostSuffix>> found;  // by node and name
  std::vector<NodeId> silent;                        // did not answer
};

enum class LostVerb : std::uint8_t { kList = 1, kRead = 2, kRemove = 3 };

struct LostRequest {
  LostVerb verb = LostVerb::kList;
  std::string name = {};  // not of kList
  LostCursor from = {};   // kRead

  bool operator==(const LostRequest&) const = default;
};

struct LostAnswer {
  Status status = {};
  std::vector<LostSuffix> suffixes = {};  // kList
  LostPage page = {};                     // kRead
};

std::string EncodeLostRequest(const LostRequest& request);
// BAD_REQUEST, as below, when it is none.
StatusOr<LostRequest> DecodeLostRequest(std::string_view bytes);
std::string EncodeLostAnswer(const LostAnswer& answer);
StatusOr<LostAnswer> DecodeLostAnswer(std::string_view bytes);

class LostWritesCalls {
 public:
  // All outlive the object.
  struct World {
    const Clock* clock = nullptr;
    Strand* disk = nullptr;  // may block
    raft::PeerCalls* calls = nullptr;
    LostWrites* files = nullptr;
    std::function<NodeId()> self;
    std::function<std::set<NodeId>()> nodes;  // of the cluster
  };
  explicit LostWritesCalls(World world);

  // Any thread, and `done` on any.
  void List(MonoTime deadline, UniqueFunction<void(LostListing)> done);
  // kRead or kRemove; `node`: that has them, or zero, and it is looked for. Errors as of
  // LostWrites; UNREACHABLE, DEADLINE_EXCEEDED.
  void Ask(NodeId node, LostRequest request, MonoTime deadline,
           UniqueFunction<void(LostAnswer)> done);

 private:
  void AskNode(NodeId node, const LostRequest& request, MonoTime deadline,
               UniqueFunction<void(LostAnswer)> done);
  LostAnswer AnswerHere(const LostRequest& request);

  const World world_;
};

}  // namespace flotilla
