// The translation between the Protocol Buffers bodies and those of cluster version 1.

#include <absl/strings/escaping.h>
#include <gtest/gtest.h>

#include "node/wire_v1/codecs.h"
#include "node/wire_v1/translator.h"
#include "tests/shard/wire/peer_samples.h"

namespace flotilla {
namespace {

struct GoldenBody {
  const char* name;
  std::uint32_t method;
  const char* hex;
};

// What release 0.2.0 sends for peer_samples::All(). These bytes never change.
constexpr GoldenBody kGoldenBodies[] = {
    {"requests", 1,
     "03020800d00f808080200107636f6d6d616e6401d00f882702030147046b0065790002d00f8080802003010248"
     "0301610001630102030500000000000000030400000000000000fa010003d00f80808020040101490161017a11"
     "0705bc05000004d00f80808020058980808008014a0161017a05bc0502013701017205d00f808080200606616e"
     "63686f724b0000000000000006d00f808080200801014c016b0907d00f8080802007066c6f636b65644d000000"
     "00000000"},
    {"rare requests", 1,
     "03020500d00f808080200107636f6d6d616e6401d00f882702038147046b006579010500000000000000030400"
     "00000000000002d00f80808020030182480301610001630001050000000000000003040000000000000003d00f"
     "80808020040183490161017a110505bc0502030205000000000000000304000000000000000001050000000000"
     "000003040000000000000004d00f8080802001067365636f6e64"},
    {"answers", 2,
     "01090a0110434f4e444954494f4e5f4641494c4544026e6f010e61637475616c5f76657273696f6e0137020304"
     "0b0237060c66726f6d2068657265206f6e030203040c0301017608090203040d04020001017700000203040e05"
     "01016b0176010001026b32000203040f0603ac02f9ffffffffffffff0101017202030410071401000500000000"
     "000000060201610162016301640203041107000203041209020902000000000801070b01760109020601030203"
     "04"},
    {"rare answers", 2,
     "0104000800000000020000000100000000040202050000000000000005020161036f6e650004000374776f0000"
     "0000010161016305000000"},
    {"admin replace", 5, "0b0904630000000000000003683a31010573706c6974b81705"},
    {"admin list", 5, "070200000000000000000000000001"},
    {"admin result", 5,
     "0a4e4f545f4c4541444552046e6f20ff0201610131016201fe0207ac02016d0807010103016101620607010002"
     "01610163030103613a3105010203623a3100020303633a310004"},
    {"stats", 8, "000102ac0204dc0bfa01020305016d"},
    {"same stats", 8, "01"},
    {"survey", 22, "0102ac0204dc0bfa0103"},
    {"waits", 10,
     "01010500000000000000030400000000000000036b6579010800000000000000010700000000000000"},
    {"no waits", 10, "0100"},
    {"deadlocks", 10, "01010800000000000000010800000000000000010700000000000000036b6579"},
    {"txns", 11, "010205000000000000000800000000000000"},
    {"open txns", 11, "01010800000000000000"},
    {"reader", 12, "ac0205"},
    {"no reader", 12, "0000"},
    {"hello", 16,
     "0b000000000000000461ff3a31030500000000000000067265636f72640203623a3103633a3119030102160000"
     "000000000003623a310101210000000000000002"},
    {"empty hello", 16, "0000000000000000000000000000000000000000020100"},
    {"propose", 17,
     "0b00000000000000050000000000000019030102160000000000000003623a310101210000000000000002"},
    {"found", 18,
     "0b00000000000000050000000000000019030102160000000000000003623a310101210000000000000002"},
    {"join", 19, "210000000000000003633a3101040000000000000002"},
    {"admission", 19,
     "024f4b05000000000000000419030102160000000000000003623a310101210000000000000002"},
    {"refusal", 19, "0a4e4f545f4c4541444552046e6f20ff0201610131016201fe000000000000000000020100"},
    {"replication", 20, "07080900000000000000d00f"},
    {"replication ok", 20, "024f4b"},
    {"replication error", 20, "0a4e4f545f4c4541444552046e6f20ff0201610131016201fe"},
    {"lost request", 21, "0206372d332d31300802"},
    {"lost answer", 21,
     "024f4b0101170107030a02045a080000000000000009000000000000000109000000000000000203016b017601"
     "7a05010600000000000000015001"},
};

const raft::LegacyForm& LegacyFormOf(raft::PeerMethod method) {
  const raft::LegacyForm* const form =
      wire_v1::Translator().FindByMethod(static_cast<std::uint32_t>(method));
  CHECK(form != nullptr);
  return *form;
}

const raft::LegacyForm::Body& ConversionsOf(const peer_samples::Sample& sample) {
  const raft::LegacyForm& form = LegacyFormOf(sample.method);
  return sample.response ? form.response : form.request;
}

std::string HexOfBody(const Bytes& body) {
  return absl::BytesToHexString(std::string(body.view()));
}

TEST(WireV1, GoldenBytesSurviveTranslationInBothDirections) {
  const std::vector<peer_samples::Sample> samples = peer_samples::All();
  ASSERT_EQ(samples.size(), std::size(kGoldenBodies));
  for (std::size_t i = 0; i < samples.size(); ++i) {
    const GoldenBody& golden = kGoldenBodies[i];
    SCOPED_TRACE(golden.name);
    ASSERT_EQ(samples[i].name, golden.name);
    const raft::LegacyForm& form = LegacyFormOf(samples[i].method);
    EXPECT_EQ(form.legacy_method, golden.method);
    EXPECT_EQ(wire_v1::Translator().FindByLegacyMethod(golden.method), &form);
    const Bytes current(samples[i].body);
    const Bytes legacy(absl::HexStringToBytes(golden.hex));
    EXPECT_EQ(HexOfBody(ConversionsOf(samples[i]).to_legacy(current)), golden.hex);
    EXPECT_EQ(HexOfBody(ConversionsOf(samples[i]).from_legacy(legacy)), HexOfBody(current));
  }
}

TEST(WireV1, TheOldFormIsSentUntilVersion3IsKnownToBeActive) {
  wire_v1::Translator translator;
  EXPECT_TRUE(translator.sends_legacy());
  translator.SetClusterVersion(kVerifiedPeersVersion);
  EXPECT_TRUE(translator.sends_legacy());
  translator.SetClusterVersion(kProtobufVersion);
  EXPECT_FALSE(translator.sends_legacy());
}

TEST(WireV1, AMalformedBodyStaysMalformed) {
  const Bytes unfinished("\xff");
  for (const peer_samples::Sample& sample : peer_samples::All()) {
    SCOPED_TRACE(sample.name);
    const raft::LegacyForm::Body& body = ConversionsOf(sample);
    // A conversion yields an empty legacy body only if the current decoder has failed.
    EXPECT_TRUE(body.to_legacy(unfinished).empty());
    EXPECT_TRUE(body.to_legacy(body.from_legacy(Bytes())).empty());
    // The last byte of the bootstrap messages is optional.
    const Bytes legacy = body.to_legacy(Bytes(sample.body));
    for (std::size_t size = 0; size + 1 < legacy.size(); ++size) {
      EXPECT_TRUE(body.to_legacy(body.from_legacy(legacy.Slice(0, size))).empty()) << size;
    }
  }
}

TEST(WireV1, ReportsMustHaveTheirExactLength) {
  const std::string waits = wire_v1::EncodeWaits({{.waiter = {}, .key = "k", .for_whom = {{}}}});
  EXPECT_FALSE(wire_v1::DecodeWaits(waits.substr(0, waits.size() - 1)).ok());
  EXPECT_FALSE(wire_v1::DecodeWaits(waits + "x").ok());
  const std::string reader = wire_v1::EncodeReader(OldestReader{Timestamp(7), kv::TxnId(7), {}});
  EXPECT_FALSE(wire_v1::DecodeReader(reader.substr(0, reader.size() - 1), NodeId(3)).ok());
  EXPECT_FALSE(wire_v1::DecodeReader(reader + "x", NodeId(3)).ok());
}

TEST(WireV1, RequestsOfAnUnknownFormatCanStillBeCounted) {
  const auto from_legacy = LegacyFormOf(raft::PeerMethod::kForwardRequests).request.from_legacy;
  // Format, group, count.
  EXPECT_EQ(CountOfOtherFormat(from_legacy(Bytes("\2\2\3 unknown")).view()), 3U);
  EXPECT_EQ(CountOfOtherFormat(from_legacy(Bytes("\3\2\3 malformed")).view()), 0U);
}

}  // namespace
}  // namespace flotilla
