// The translation of the call that opens a snapshot transfer.

#include <absl/strings/escaping.h>
#include <gtest/gtest.h>

#include "node/wire_v1/codecs.h"
#include "node/wire_v1/translator.h"
#include "raft/peer_calls.h"
#include "raft/snapshot_wire.h"

namespace flotilla {
namespace {

const raft::LegacyForm& SnapshotOpenForm() { return *wire_v1::Translator().FindByLegacyMethod(3); }

raft::SnapshotOpen SampleSnapshotOpen() {
  return {.id = 5,
          .group = GroupId(2),
          .index = raft::Index(300),
          .term = raft::Term(3),
          .files = {{.name = "CURRENT", .bytes = 16}, {.name = "12.sst", .bytes = 1 << 20}}};
}

TEST(WireV1Snapshot, GoldenBytesSurviveTranslationInBothDirections) {
  const auto expect = [](const raft::LegacyForm::Body& body, const std::string& current,
                         const char* hex) {
    const std::string legacy = absl::HexStringToBytes(hex);
    EXPECT_EQ(body.to_legacy(Bytes(current)).view(), legacy);
    EXPECT_EQ(body.from_legacy(Bytes(legacy)).view(), current);
  };
  const raft::LegacyForm& form = SnapshotOpenForm();
  EXPECT_EQ(form.method, static_cast<std::uint32_t>(raft::PeerMethod::kSnapshotOpen));
  expect(form.request, raft::EncodeSnapshotOpen(SampleSnapshotOpen()),
         "050000000000000002ac0203020743555252454e54100631322e737374808040");
  expect(form.response, raft::EncodeSnapshotAnswer(raft::EncodeOffsets({0, 300})), "0100ac02");
  expect(form.response, raft::EncodeSnapshotAnswer(Error(Reason::kDataDamaged, "no")), "026e6f");
}

TEST(WireV1Snapshot, MalformedBodiesAreRejectedAfterTranslation) {
  const raft::LegacyForm& form = SnapshotOpenForm();
  raft::SnapshotOpen open = SampleSnapshotOpen();
  open.files[0].name = "../CURRENT";
  const Bytes outside(wire_v1::EncodeSnapshotOpen(open));
  EXPECT_FALSE(raft::DecodeSnapshotOpen(form.request.from_legacy(outside).view()).ok());
  EXPECT_FALSE(raft::DecodeSnapshotOpen(form.request.from_legacy(Bytes()).view()).ok());
  EXPECT_FALSE(raft::DecodeSnapshotOpen("").ok());
  // Two files need two complete offsets.
  for (const char* legacy : {"\1\5", "\1\5\x80"}) {
    const StatusOr<std::string> offsets =
        raft::DecodeSnapshotAnswer(form.response.from_legacy(Bytes(legacy)).view());
    ASSERT_TRUE(offsets.ok());
    EXPECT_FALSE(raft::DecodeOffsets(*offsets, 2).ok());
  }
}

}  // namespace
}  // namespace flotilla
