// How PeerCalls and PeerTransport choose between the two forms of a call.

#include <gtest/gtest.h>

#include <optional>

#include "node/wire_v1/codecs.h"
#include "node/wire_v1/translator.h"
#include "raft/peer_calls.h"
#include "shard/peers/peer_transport.h"
#include "tests/sim/world/sim_process.h"

namespace flotilla {
namespace {

// Keeps what is sent, and lets the test play the peer.
struct CallRecordingTransport final : raft::Transport {
  struct AddressCall {
    std::uint32_t method;
    Bytes body;
    UniqueFunction<void(StatusOr<Bytes>)> done;
  };

  void Start(ClusterId, NodeId, raft::TransportHandler*) override {}
  void SetPeers(const std::vector<raft::PeerAddress>&) override {}
  void Send(std::vector<raft::PeerMessage> messages) override {
    for (const auto& message : messages) sent.push_back(std::get<raft::Call>(message.payload));
  }
  void CallAddress(const std::string&, std::uint32_t method, Bytes body, Duration,
                   UniqueFunction<void(StatusOr<Bytes>)> done) override {
    address_call = {method, std::move(body), std::move(done)};
  }
  void SetAddressCallHandler(AddressCallHandler given) override { handler = std::move(given); }
  void Stop() override {}

  std::vector<raft::Call> sent;
  std::optional<AddressCall> address_call;
  AddressCallHandler handler;
};

class TranslatedCalls : public ::testing::Test {
 protected:
  static constexpr NodeId kPeer{2};
  static constexpr std::uint32_t kOldOpenTxns = 11;
  static constexpr auto kNewOpenTxns = static_cast<std::uint32_t>(raft::PeerMethod::kOpenTxns);
  static constexpr std::uint32_t kOldHello = 16;
  static constexpr auto kNewHello = static_cast<std::uint32_t>(raft::PeerMethod::kHello);

  TranslatedCalls() {
    calls.SetTranslator(&translator);
    transport.SetTranslator(&translator);
  }

  UniqueFunction<void(StatusOr<Bytes>)> KeepResponse() {
    return [this](StatusOr<Bytes> given) { response = std::move(given); };
  }
  void CallMember() {
    calls.Call(kPeer, raft::PeerMethod::kOpenTxns, new_txns, std::chrono::seconds(1), {},
               KeepResponse());
  }
  void CallAddress() {
    transport.CallAddress("b:1", kNewHello, new_hello, std::chrono::seconds(1), KeepResponse());
  }
  // Responds to the latest call to an address, which must have had this form.
  void ExpectAddressCall(std::uint32_t method, const Bytes& body, StatusOr<Bytes> reply) {
    std::optional<CallRecordingTransport::AddressCall> call = std::exchange(wire.address_call, {});
    ASSERT_TRUE(call.has_value());
    EXPECT_EQ(call->method, method);
    EXPECT_EQ(call->body, body);
    call->done(std::move(reply));
  }

  const Bytes new_txns{EncodeTxnIds({kv::TxnId(5)})};
  const Bytes old_txns{wire_v1::EncodeTxnIds({kv::TxnId(5)})};
  const Bytes new_hello{EncodeHello({})};
  const Bytes old_hello{wire_v1::EncodeHello({})};
  StatusOr<Bytes> response;
  sim::EventLoop loop;
  sim::SimProcess process{&loop, 1};
  std::unique_ptr<Strand> strand = process.NewStrand("calls");
  CallRecordingTransport wire;
  wire_v1::Translator translator;
  PeerTransport transport{&wire, &process};
  raft::PeerCalls calls{&transport, &process, strand.get()};
};

TEST_F(TranslatedCalls, ACallKeepsItsFormWhenTheVersionRisesBeforeTheResponse) {
  CallMember();
  ASSERT_EQ(wire.sent.size(), 1U);
  EXPECT_EQ(wire.sent[0].method, kOldOpenTxns);
  EXPECT_EQ(wire.sent[0].body, old_txns);
  translator.SetClusterVersion(kProtobufVersion);
  calls.OnCall(kPeer,
               {.id = wire.sent[0].id, .answer = true, .method = kOldOpenTxns, .body = old_txns});
  ASSERT_TRUE(response.ok());
  EXPECT_EQ(*response, new_txns);

  CallMember();
  ASSERT_EQ(wire.sent.size(), 2U);
  EXPECT_EQ(wire.sent[1].method, kNewOpenTxns);
  EXPECT_EQ(wire.sent[1].body, new_txns);
}

TEST_F(TranslatedCalls, UnimplementedMatchesTheMethodThatWasSent) {
  CallMember();
  calls.OnCall(kPeer, {.id = wire.sent.at(0).id,
                       .answer = true,
                       .method = kOldOpenTxns,
                       .body = {},
                       .unimplemented = true});
  EXPECT_EQ(ReasonOf(response.status()), Reason::kUnimplemented);
}

TEST_F(TranslatedCalls, AResponseHasTheFormOfItsRequestAtEveryVersion) {
  calls.Handle(raft::PeerMethod::kOpenTxns,
               [this](NodeId, std::uint64_t, const Bytes& body, raft::PeerCalls::Reply reply) {
                 EXPECT_EQ(body, new_txns);
                 reply(new_txns);
               });
  transport.SetAddressCallHandler([this](std::uint32_t method, const Bytes& body, auto reply) {
    EXPECT_EQ(method, kNewHello);
    EXPECT_EQ(body, new_hello);
    reply(new_hello);
  });
  for (const ClusterVersion version : {kFirstClusterVersion, kProtobufVersion}) {
    translator.SetClusterVersion(version);
    for (const auto& [method, body] :
         {std::pair(kOldOpenTxns, old_txns), {kNewOpenTxns, new_txns}}) {
      wire.sent.clear();
      calls.OnCall(kPeer, {.id = 7, .method = method, .body = body});
      ASSERT_EQ(wire.sent.size(), 1U);
      EXPECT_EQ(wire.sent[0].method, method);
      EXPECT_EQ(wire.sent[0].body, body);
    }
    for (const auto& [method, body] : {std::pair(kOldHello, old_hello), {kNewHello, new_hello}}) {
      wire.handler(method, body, KeepResponse());
      ASSERT_TRUE(response.ok());
      EXPECT_EQ(*response, body);
    }
  }
}

TEST_F(TranslatedCalls, ANodeThatKnowsNoVersionCallsAddressesInTheOldForm) {
  CallAddress();
  ExpectAddressCall(kOldHello, old_hello, old_hello);
  ASSERT_TRUE(response.ok());
  EXPECT_EQ(*response, new_hello);
}

TEST_F(TranslatedCalls, AnAddressIsCalledAgainInTheOldFormOnlyIfItRunsAnOldRelease) {
  translator.SetClusterVersion(kProtobufVersion);
  CallAddress();
  ExpectAddressCall(kNewHello, new_hello, Error(Reason::kUnreachable, "down"));
  EXPECT_FALSE(wire.address_call.has_value());
  EXPECT_EQ(ReasonOf(response.status()), Reason::kUnreachable);

  CallAddress();
  ExpectAddressCall(kNewHello, new_hello, Error(Reason::kUnimplemented, "old"));
  ExpectAddressCall(kOldHello, old_hello, old_hello);
  ASSERT_TRUE(response.ok());
  EXPECT_EQ(*response, new_hello);
}

}  // namespace
}  // namespace flotilla
