// BackupService: flotilla.v1.Backups over gRPC's callback API.
#pragma once

#include <grpcpp/grpcpp.h>

#include <memory>
#include <utility>

#include "base/executor.h"
#include "flotilla/v1/backup.grpc.pb.h"
#include "node/backup/backups.h"
#include "server/incoming/request_stream.h"
#include "server/v1/grpc/call_gate.h"

namespace flotilla {

class BackupService final : public ServiceWithStream<v1::Backups, v1::BackupNodeMessage> {
 public:
  // The pointers outlive the service.
  BackupService(Backups* backups, Executor* executor, RequestReader* reader, CallGate gate = {})
      : ServiceWithStream("Run", reader),
        backups_(backups),
        timers_(executor->NewStrand("backup streams")),
        gate_(std::move(gate)) {}

  RawRequestReactor<v1::BackupNodeMessage>* OpenStream(StreamSource source) override;

 private:
  Backups* const backups_;
  const std::unique_ptr<Strand> timers_;
  const CallGate gate_;
};

}  // namespace flotilla
