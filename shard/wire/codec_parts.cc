#include "shard/wire/codec_parts.h"

#include <string>

namespace flotilla {
namespace {

constexpr std::string_view kOkReasonName = "OK";
constexpr int kStatusMetadataMax = 64;

}  // namespace

void ToMessage(const Status& status, internal::CallStatus& out) {
  out.set_reason(std::string(status.ok() ? kOkReasonName : InfoOf(ReasonOf(status)).name));
  if (status.ok()) return;
  out.set_message(std::string(MessageOf(status)));
  for (const auto& [key, value] : MetadataOf(status)) {
    internal::CallStatus::Metadata& entry = *out.add_metadata();
    entry.set_key(key);
    entry.set_value(value);
  }
}

bool FromMessage(const internal::CallStatus& in, Status& status) {
  // A missing status must not be taken for success.
  if (in.reason().empty() || in.metadata_size() > kStatusMetadataMax) return false;
  if (in.reason() == kOkReasonName) {
    status = absl::OkStatus();
    return true;
  }
  ErrorMetadata metadata;
  for (const auto& entry : in.metadata()) metadata[entry.key()] = entry.value();
  status = Error(ReasonFromName(in.reason()).value_or(Reason::kInternal), in.message(), metadata);
  return true;
}

void ToMessage(const LockOwner& owner, internal::LockOwner& out) {
  out.set_txn_id(owner.txn.value());
  out.set_coordinator(owner.coordinator.value());
  out.set_first_txn_id(owner.since.value());
}

LockOwner FromMessage(const internal::LockOwner& in) {
  return {.txn = kv::TxnId(in.txn_id()),
          .coordinator = NodeId(in.coordinator()),
          .since = kv::TxnId(in.first_txn_id())};
}

}  // namespace flotilla
