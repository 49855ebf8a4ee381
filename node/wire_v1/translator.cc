#include "node/wire_v1/translator.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "base/planted.h"
#include "node/wire_v1/codec_parts.h"
#include "node/wire_v1/codecs.h"
#include "raft/peer_calls.h"

namespace flotilla::wire_v1 {
namespace {

using raft::LegacyForm;
using raft::PeerMethod;

// A conversion that returns nothing for a malformed body.
using Converted = std::optional<std::string>;

// No version 1 decoder accepts an empty body, and no other decoder accepts an unfinished varint.
Bytes OrMalformedLegacy(Converted body) { return Bytes(std::move(body).value_or("")); }
Bytes OrMalformedProtobuf(Converted body) { return Bytes(std::move(body).value_or("\xff")); }

template <auto decode, auto encode>
Converted Recode(const Bytes& body) {
  const auto value = decode(body.view());
  return value.ok() ? Converted(encode(*value)) : std::nullopt;
}

template <auto to_legacy, auto from_legacy>
constexpr LegacyForm::Body kConverted{
    .to_legacy = [](const Bytes& body) { return OrMalformedLegacy(to_legacy(body)); },
    .from_legacy = [](const Bytes& body) { return OrMalformedProtobuf(from_legacy(body)); }};

Bytes Unchanged(const Bytes& body) { return body; }
// For a body that is the same in both forms, and for the response that a one-way method lacks.
constexpr LegacyForm::Body kSame{.to_legacy = Unchanged, .from_legacy = Unchanged};

// Both forms carry the time that is left, so any instant serves as the present.
Bytes RequestsToLegacy(const Bytes& body) {
  const StatusOr<ForwardedRequests> batch = flotilla::DecodeForwardedRequests(body, MonoTime());
  if (!batch.ok()) return OrMalformedLegacy(std::nullopt);
  return Bytes(wire_v1::EncodeForwardedRequests(*batch, MonoTime()));
}

Bytes RequestsFromLegacy(const Bytes& body) {
  // The router refuses each request of a format that it does not know.
  if (!body.view().starts_with(static_cast<char>(kRequestFormat))) return body;
  const StatusOr<ForwardedRequests> batch = wire_v1::DecodeForwardedRequests(body, MonoTime());
  if (!batch.ok()) return OrMalformedProtobuf(std::nullopt);
  return Bytes(flotilla::EncodeForwardedRequests(*batch, MonoTime()));
}

template <auto decode, auto encode>
Converted RecodeAdminRequest(const Bytes& body) {
  Duration left{0};
  const StatusOr<AdminRequest> request = decode(body.view(), left);
  return request.ok() ? Converted(encode(*request, left)) : std::nullopt;
}

template <auto decode, auto encode>
Converted RecodeReader(const Bytes& body) {
  // The node is the sender, and is not in the body.
  const auto reader = decode(body.view(), NodeId());
  return reader.ok() ? Converted(encode(*reader)) : std::nullopt;
}

template <auto decode, auto encode>
Converted RecodeStatus(const Bytes& body) {
  Status status;
  return decode(body.view(), status) ? Converted(encode(status)) : std::nullopt;
}

auto DecodeAnyOffsets(std::string_view body) { return raft::DecodeOffsets(body, std::nullopt); }

// Only the offsets differ between the forms. The status byte and an error's text do not.
template <auto decode, auto encode>
Converted RecodeSnapshotOpened(const Bytes& body) {
  const StatusOr<std::string> encoded = raft::DecodeSnapshotAnswer(body.view());
  if (!encoded.ok()) return std::string(body.view());
  const auto offsets = decode(*encoded);
  return raft::EncodeSnapshotAnswer(offsets.ok() ? encode(*offsets) : "\xff");
}

// The body that Encode##name and Decode##name handle in both namespaces, converted by `recode`.
#define FLOTILLA_BODY(recode, name)                                 \
  kConverted<recode<flotilla::Decode##name, wire_v1::Encode##name>, \
             recode<wire_v1::Decode##name, flotilla::Encode##name>>

constexpr LegacyForm Form(PeerMethod method, std::uint32_t legacy_method, LegacyForm::Body request,
                          LegacyForm::Body response = kSame) {
  return {static_cast<std::uint32_t>(method), legacy_method, request, response};
}

constexpr LegacyForm kForms[] = {
    Form(PeerMethod::kForwardRequests, 1, {RequestsToLegacy, RequestsFromLegacy}),
    Form(PeerMethod::kForwardAnswers, 2, FLOTILLA_BODY(Recode, ForwardedAnswers)),
    Form(PeerMethod::kSnapshotOpen, 3,
         kConverted<Recode<raft::DecodeSnapshotOpen, wire_v1::EncodeSnapshotOpen>,
                    Recode<wire_v1::DecodeSnapshotOpen, raft::EncodeSnapshotOpen>>,
         kConverted<RecodeSnapshotOpened<DecodeAnyOffsets, wire_v1::EncodeOffsets>,
                    RecodeSnapshotOpened<wire_v1::DecodeOffsets, raft::EncodeOffsets>>),
    Form(PeerMethod::kAdmin, 5, FLOTILLA_BODY(RecodeAdminRequest, AdminRequest),
         FLOTILLA_BODY(Recode, AdminResult)),
    Form(PeerMethod::kNodeStats, 8, FLOTILLA_BODY(Recode, NodeStats)),
    Form(PeerMethod::kWaits, 10, FLOTILLA_BODY(Recode, Waits), FLOTILLA_BODY(Recode, Deadlocks)),
    Form(PeerMethod::kOpenTxns, 11, FLOTILLA_BODY(Recode, TxnIds), FLOTILLA_BODY(Recode, TxnIds)),
    Form(PeerMethod::kReaders, 12, FLOTILLA_BODY(RecodeReader, Reader)),
    Form(PeerMethod::kHello, 16, FLOTILLA_BODY(Recode, Hello), FLOTILLA_BODY(Recode, Hello)),
    Form(PeerMethod::kPropose, 17, FLOTILLA_BODY(Recode, FoundingCall)),
    Form(PeerMethod::kFound, 18, FLOTILLA_BODY(Recode, FoundingCall)),
    Form(PeerMethod::kJoin, 19, FLOTILLA_BODY(Recode, JoinCall), FLOTILLA_BODY(Recode, Admission)),
    Form(PeerMethod::kReplication, 20, FLOTILLA_BODY(Recode, ReplicationNews),
         FLOTILLA_BODY(RecodeStatus, ReplicationResponse)),
    Form(PeerMethod::kLostWrites, 21, FLOTILLA_BODY(Recode, LostRequest),
         FLOTILLA_BODY(Recode, LostAnswer)),
    Form(PeerMethod::kSurvey, 22, kSame, FLOTILLA_BODY(Recode, Survey)),
};

#undef FLOTILLA_BODY

const LegacyForm* FindForm(std::uint32_t LegacyForm::* field, std::uint32_t number) {
  const LegacyForm* const found = std::ranges::find(kForms, number, field);
  return found == std::end(kForms) ? nullptr : found;
}

}  // namespace

bool Translator::sends_legacy() const {
  return !protobuf_active_ && !Planted(Plant::kProtobufTooEarly);
}

const LegacyForm* Translator::FindByMethod(std::uint32_t method) const {
  return FindForm(&LegacyForm::method, method);
}

const LegacyForm* Translator::FindByLegacyMethod(std::uint32_t legacy_method) const {
  return FindForm(&LegacyForm::legacy_method, legacy_method);
}

}  // namespace flotilla::wire_v1
