// PipelineSession: one KV.Pipeline stream, without its wire.
//
// Requests of a message are submitted together; answers that became ready together leave together.
// The owner brings the messages: server/ over gRPC, the simulator over its network.
//
// What the answers of the open reads may have together is bounded: the more are open, the less room
// each has. A read whose answer needs more is put off, and asked again with more room when the
// client has taken what there is.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <unordered_map>
#include <vector>

#include "base/clock.h"
#include "flotilla/v1/kv.pb.h"
#include "server/auth/caller.h"
#include "server/memory/response_memory.h"
#include "server/metrics/request_metrics.h"
#include "server/v1/codec/api_codec.h"
#include "server/v1/session/put_off_reads.h"
#include "shard/api/gateway.h"

namespace flotilla {

class PipelineSession : public AnswerSink, public std::enable_shared_from_this<PipelineSession> {
 public:
  using Incoming = v1::PipelineRequest;
  using Outgoing = v1::PipelineResponse;

  struct Options {
    Duration default_timeout = std::chrono::seconds(10);
    // Unanswered requests of one stream; beyond it OVERLOADED.
    std::size_t open_max = 100'000;
    // Null if every request is allowed.
    std::shared_ptr<auth::Caller> caller = nullptr;
    // Null if responses have no limit beyond that of their stream.
    std::shared_ptr<ResponseMemory> memory = nullptr;
    // Identifies the stream's connection.
    std::string address = {};
    // Adds the ids of the node and its cluster to a greeting. Optional.
    std::function<void(v1::PipelineResponse&)> identify = nullptr;
  };
  // `send` hands answers to the wire; any thread; must not block. Not called after Close().
  using Send = std::function<void(v1::PipelineResponse)>;

  PipelineSession(const Options& options, Gateway* gateway, const Clock* clock, Send send);

  // Counts the answers there, from the first request on; it outlives all that is open.
  void CountIn(RequestMetrics* metrics) { metrics_ = metrics; }

  // Consumes the batch; an empty one is answered with the newest timestamp. One call at a time.
  void OnRequests(v1::PipelineRequest& batch);
  // The wire is gone: answers are dropped from here on.
  void Close();
  std::size_t open() const;
  // The caller has lost a right. Reads that were allowed before are not made again.
  void OnRightsLost();

  // Whether answers pile up at the wire: then nothing is asked again.
  void SetBehind(bool behind) { put_off_.SetBehind(behind); }
  // Reads that were put off, as far as there is room; those whose time is up get that as their
  // answer. The caller holds no lock that an answer wants.
  void AskAgain();

  // About how many bytes one answer takes in a message.
  static std::size_t BytesOf(const v1::Response& response);

  void OnAnswers(std::vector<GatewayAnswer> answers) override;

 private:
  struct Open {
    std::uint64_t id = 0;  // the client's
    v1::Request::RequestCase kind = v1::Request::REQUEST_NOT_SET;
    MonoTime arrived;
    ScanToken scan = {};
    std::size_t room = 0;               // of a read that was put off
    MemoryGrant reservation = nullptr;  // of a large read or write
  };

  // A request whose keyspace this node does not know, until it has looked again.
  struct Held {
    v1::Request request;
    Open open;
    MonoTime deadline;
    Status error;  // unless that helps
  };
  // What becomes of the requests of one message.
  struct Intake {
    MonoTime now;
    std::vector<GatewayRequest> calls;
    std::vector<Open> opened;  // of the calls
    v1::PipelineResponse refused;
    std::vector<Held> unknown;  // their keyspaces
  };

  static Status Decode(v1::Request& request, KeyspaceNames& names, GatewayRequest& call,
                       Open& open);
  void Refuse(const Open& open, const Status& status, Intake& intake);
  void TakeIn(v1::Request& request, Open open, MonoTime deadline, KeyspaceNames& names,
              Intake& intake);
  // Sends out what was taken in, as far as there is room.
  void Admit(Intake intake);
  // Takes in once more what was held, with a newer copy of the directory.
  void Hold(std::vector<Held> unknown);
  void Release(std::vector<Held>& held, const Status& refreshed);
  // These are for deferred reads. Reserve() returns false if the read has to wait for the node's
  // memory, and then submits it later.
  bool Reserve(const GatewayRequest& read);
  void Keep(std::uint64_t id, ResponseMemory::Reservation reservation);
  void SubmitAgain(std::vector<GatewayRequest> calls);
  void Emit(v1::PipelineResponse response);

  const Options options_;
  Gateway* const gateway_;
  const Clock* const clock_;
  RequestMetrics* metrics_ = nullptr;

  std::mutex send_mutex_;
  Send send_;

  mutable std::mutex mutex_;
  std::uint64_t next_ = 1;
  // Requests with lower numbers were allowed by rights that the caller may no longer have.
  std::atomic<std::uint64_t> first_allowed_{0};
  std::unordered_map<std::uint64_t, Open> open_;
  std::size_t held_ = 0;
  PutOffReads<GatewayRequest> put_off_;  // open as well
};

}  // namespace flotilla
