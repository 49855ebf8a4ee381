#include "shard/routing/forward_receiver.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "kv/format/command.h"
#include "kv/format/txn_command.h"
#include "shard/request/request_kinds.h"
#include "shard/routing/forward_chunks.h"
#include "shard/wire/forward_codec.h"

namespace flotilla {
namespace {

// Single values and pages of scans are below this, and wait only on the node that was called.
constexpr std::size_t kUngatedBytesMax = 16 << 20;

Bytes BytesHolding(std::string body, MemoryGrant grant) {
  const auto both =
      std::make_shared<std::pair<MemoryGrant, std::string>>(std::move(grant), std::move(body));
  return {both, both->second};
}

// Sends responses back to the node that forwarded message `id`. With a grant, there is only one.
class ForwardedResponseSink final : public AnswerSink {
 public:
  ForwardedResponseSink(raft::PeerCalls* calls, NodeId to, std::uint64_t id,
                        MemoryGrant grant = nullptr)
      : calls_(calls), to_(to), id_(id), grant_(std::move(grant)) {}

  void OnAnswers(std::vector<GatewayAnswer> answers) override {
    const auto weigh = [](const GatewayAnswer& answer) { return WeightOf(answer); };
    SendInChunks(std::move(answers), weigh, [this](const std::vector<GatewayAnswer>& chunk) {
      std::string body = EncodeForwardedAnswers(chunk);
      calls_->Notify(
          to_, raft::PeerMethod::kForwardAnswers, id_,
          grant_ ? BytesHolding(std::move(body), std::move(grant_)) : Bytes(std::move(body)));
    });
  }

 private:
  raft::PeerCalls* const calls_;
  const NodeId to_;
  const std::uint64_t id_;
  MemoryGrant grant_;
};

// The responses to a message that could not be decoded. There are none if it is not even in
// another release's format.
std::vector<GatewayAnswer> RefusalsOfOtherFormat(const Bytes& body) {
  const Status status =
      Error(Reason::kNotReady,
            "this node and the leader run kvd releases that cannot forward requests to each "
            "other: send the request to the leader, and upgrade all nodes to the same release");
  std::vector<GatewayAnswer> answers(CountOfOtherFormat(body.view()));
  for (std::size_t i = 0; i < answers.size(); ++i) {
    answers[i].id = i;
    answers[i].status = status;
  }
  return answers;
}

// Whether the request is a write that the state machine could not evaluate.
bool HasInvalidCommand(const GatewayRequest& request) {
  const Bytes* const encoded = WriteCommandOf(request);
  if (encoded == nullptr) return false;
  if (kv::IsTxnCommand(encoded->view())) {
    kv::TxnCommand command;
    return !kv::DecodeTxnCommand(encoded->view(), command).ok();
  }
  kv::CommandView command;
  return !kv::DecodeCommand(encoded->view(), command).ok();
}

}  // namespace

void ReceiveForwardedRequests(raft::PeerCalls* calls, const Clock* clock,
                              ForwardedRequestHandler handler, MemoryGate gate) {
  auto receive = [calls, clock, handler = std::move(handler), gate = std::move(gate)](
                     NodeId from, std::uint64_t id, const Bytes& body,
                     const raft::PeerCalls::Reply&) {
    auto sink = std::make_shared<ForwardedResponseSink>(calls, from, id);
    StatusOr<ForwardedRequests> forwarded = DecodeForwardedRequests(body, clock->Now());
    if (!forwarded.ok()) {
      sink->OnAnswers(RefusalsOfOtherFormat(body));
      return;
    }
    // No invalid command may enter the log, whichever node sent it.
    if (std::ranges::any_of(forwarded->requests, HasInvalidCommand)) return;
    const GroupId group = forwarded->group;
    const OracleAsker sender{.node = from, .term = forwarded->sender_term};
    std::erase_if(forwarded->requests, [&](const GatewayRequest& read) {
      if (!gate || !read.expects_large || read.answer_bytes_max <= kUngatedBytesMax) return false;
      gate(read.answer_bytes_max, read.deadline, [=](MemoryGrant grant) {
        if (grant == nullptr) return;  // The sender's deadline has passed too.
        handler(group, sender, {read},
                std::make_shared<ForwardedResponseSink>(calls, from, id, std::move(grant)));
      });
      return true;
    });
    if (!forwarded->requests.empty())
      handler(group, sender, std::move(forwarded->requests), std::move(sink));
  };
  calls->Handle(raft::PeerMethod::kForwardRequests, std::move(receive));
}

}  // namespace flotilla
