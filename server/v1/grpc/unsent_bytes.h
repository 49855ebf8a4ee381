// UnsentBytes: counts a call's large responses against the node's memory until gRPC has sent them.
// If the client does not read them while other calls wait, its connection is closed.
//
// One thread at a time, and Set() only before the call is done.
#pragma once

#include <grpcpp/grpcpp.h>

#include <cstddef>
#include <memory>
#include <string>

#include "server/memory/response_memory.h"
#include "server/net/grpc_calls.h"
#include "server/net/pending_connections.h"

namespace flotilla {

class UnsentBytes {
 public:
  // `memory` is null if there is no limit.
  UnsentBytes(const ResponseMemory* memory, const grpc::CallbackServerContext* context)
      : memory_(memory), context_(context) {}

  void Set(std::size_t bytes) {
    bypass_.reset();
    if (memory_ == nullptr || bytes <= kTinyResponseBytes) return claim_.reset();
    if (bytes <= memory_->queue()->BypassBytesMax()) {
      bypass_ = std::make_unique<MemoryQueue::Bypass>(memory_->queue(), 2 * bytes);
      return claim_.reset();
    }
    if (connection_ == nullptr) {
      connection_ = std::make_shared<Connection>();
      connection_->address = ClientAddressOf(*context_);
    }
    if (claim_ == nullptr)
      claim_ = std::make_unique<MemoryQueue::Claim>(memory_->queue(), connection_);
    // A message lasts beside its encoding.
    claim_->BeginSending(2 * bytes, memory_->Now());
  }
  // Whether a stream with so much unsent should wait for its client.
  bool IsExcessive(std::size_t bytes) const {
    return memory_ != nullptr &&
           (2 * bytes > memory_->stream_bytes_max() || !memory_->HasRoom(bytes));
  }

 private:
  struct Connection final : MemoryQueue::Holder {
    void Wake() override {}
    void Evict() override { ShutDownConnectionWith(address); }

    std::string address;
  };

  const ResponseMemory* memory_;
  const grpc::CallbackServerContext* context_;
  std::shared_ptr<Connection> connection_;
  std::unique_ptr<MemoryQueue::Claim> claim_;
  std::unique_ptr<MemoryQueue::Bypass> bypass_;
};

// The reactor of a unary call whose response may be large. It deletes itself.
class MeteredCall final : public grpc::ServerUnaryReactor {
 public:
  MeteredCall(const ResponseMemory* memory, const grpc::CallbackServerContext* context)
      : unsent_(memory, context) {}

  // Call it before Finish().
  void Count(std::size_t bytes) { unsent_.Set(bytes); }

  void OnDone() override { delete this; }
  // OnDone() does not block, so gRPC need not hand it to another thread.
  bool InternalInlineable() override { return true; }

 private:
  UnsentBytes unsent_;
};

}  // namespace flotilla
