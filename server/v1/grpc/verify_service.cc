#include "server/v1/grpc/verify_service.h"

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "base/mutex.h"
#include "kv/format/key_codec.h"
#include "kv/format/slots.h"
#include "server/v1/grpc/rpc.h"

namespace flotilla {
namespace {

static_assert(static_cast<int>(ReplicaVerdict::kNotChecked) == v1::REPLICA_VERDICT_NOT_CHECKED &&
              static_cast<int>(StatePart::kMetadata) == v1::STATE_PART_METADATA);

// A corrupt key, or the bound of a range lock, is passed on as it is stored.
void EncodeStoredKey(const std::string& encoded, v1::StoredKey& out) {
  kv::KeyspaceId keyspace;
  if (!kv::DecodeKey(encoded, keyspace, *out.mutable_key())) out.set_key(encoded);
  if (!kv::IsHashed(kv::KeyspaceOf(encoded))) return;
  if (const std::optional<kv::Slot> slot = kv::SlotOfEncoded(encoded)) out.set_slot(slot->value());
}

// A string field must be UTF-8, and RocksDB may quote corrupt bytes.
std::string AsciiDetail(std::string text) {
  for (char& byte : text) {
    if (static_cast<unsigned char>(byte) >= 0x80) byte = '?';
  }
  return text;
}

void EncodeVerifyReport(const VerifyReport& report, v1::VerifyShardResponse& response) {
  response.set_bytes_read(report.bytes_read);
  v1::ShardVerification& out = *response.mutable_report();
  out.set_group_id(report.group.value());
  out.set_log_index(report.index.value());
  for (const ReplicaReport& replica : report.replicas) {
    v1::ReplicaVerification& one = *out.add_replicas();
    one.set_node_id(replica.node.value());
    one.set_verdict(static_cast<v1::ReplicaVerdict>(replica.verdict));
    one.set_detail(AsciiDetail(replica.detail));
    for (const ReplicaDifference& difference : replica.differences) {
      v1::ReplicaDifference& range = *one.add_differences();
      range.set_part(static_cast<v1::StatePart>(difference.part));
      range.set_count(difference.count);
      if (difference.first.empty()) continue;
      EncodeStoredKey(difference.first, *range.mutable_first());
      EncodeStoredKey(difference.last, *range.mutable_last());
    }
  }
}

// One stream. gRPC's reference to it ends with OnDone(), and the check's with its end. A message
// replaces the one that still waits for a slow client.
class VerifyStream final : public grpc::ServerWriteReactor<v1::VerifyShardResponse>,
                           public std::enable_shared_from_this<VerifyStream> {
 public:
  void Begin(Verification& verification, const VerifyRequest& request, CallAdmission admission) {
    admission_ = std::move(admission);
    self_ = shared_from_this();
    const auto on_progress = [self = self_](std::uint64_t bytes_read) {
      v1::VerifyShardResponse message;
      message.set_bytes_read(bytes_read);
      self->Send(std::move(message), std::nullopt);
    };
    const auto on_end = [self = self_](const StatusOr<VerifyReport>& report) {
      std::optional<v1::VerifyShardResponse> message;
      const auth::Permit permit = auth::PermitOf(self->admission_.caller);
      if (!permit.rights().admin()) return self->Send(message, permit.Deny("compare replicas"));
      if (report.ok()) EncodeVerifyReport(*report, message.emplace());
      self->Send(std::move(message), report.status());
    };
    interrupt_ = verification.Verify(request, {on_progress, on_end});
    admission_.EndOnLoss([this](const Status&) { interrupt_(); });
  }

  void OnWriteDone(bool ok) override {
    if (!ok) interrupt_();
    {
      const MutexLock lock(mutex_);
      writing_ = false;
      broken_ = broken_ || !ok;
    }
    Pump();
  }
  void OnCancel() override { interrupt_(); }
  void OnDone() override {
    admission_.Close();
    const std::shared_ptr<VerifyStream> last = std::move(self_);
  }

 private:
  void Send(std::optional<v1::VerifyShardResponse> message, std::optional<Status> end) {
    {
      const MutexLock lock(mutex_);
      next_ = std::move(message);
      end_ = std::move(end);
    }
    Pump();
  }

  // Starts the next write, or finishes after the last.
  void Pump() {
    std::optional<Status> finish;
    {
      const MutexLock lock(mutex_);
      if (broken_) next_.reset();
      if (writing_ || (!next_ && !end_)) return;
      writing_ = true;
      if (next_) {
        outgoing_ = *std::exchange(next_, std::nullopt);
      } else {
        finish = end_;
      }
    }
    finish ? Finish(ToGrpc(*finish)) : StartWrite(&outgoing_);
  }

  // These three are set before gRPC gets the reactor.
  CallAdmission admission_;
  std::shared_ptr<VerifyStream> self_;
  Verification::Interrupt interrupt_;
  // It belongs to the write in flight.
  v1::VerifyShardResponse outgoing_;

  Mutex mutex_;
  std::optional<v1::VerifyShardResponse> next_ ABSL_GUARDED_BY(mutex_);
  std::optional<Status> end_ ABSL_GUARDED_BY(mutex_);
  // Stays set after Finish().
  bool writing_ ABSL_GUARDED_BY(mutex_) = false;
  bool broken_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace

grpc::ServerWriteReactor<v1::VerifyShardResponse>* VerifyService::VerifyShard(
    grpc::CallbackServerContext* context, const v1::VerifyShardRequest* request) {
  CallAdmission admission = gate_.AdmitStream<v1::VerifyShardRequest>(*context);
  if (!admission.status.ok()) {
    return new RefusedStream<grpc::ServerWriteReactor<v1::VerifyShardResponse>>(admission.status);
  }
  VerifyRequest decoded{.group = GroupId(request->group_id())};
  if (request->bytes_per_second() != 0) decoded.bytes_per_second = request->bytes_per_second();
  const auto stream = std::make_shared<VerifyStream>();
  stream->Begin(*verification_, decoded, std::move(admission));
  return stream.get();
}

}  // namespace flotilla
