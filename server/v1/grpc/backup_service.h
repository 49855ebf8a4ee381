// BackupService: flotilla.v1.Backups over gRPC's callback API.
#pragma once

#include <grpcpp/grpcpp.h>

#include <memory>
#include <utility>

#include "base/executor.h"
#include "flotilla/v1/backup.grpc.pb.h"
#include "node/backup/backups.h"
#include "server/v1/grpc/call_gate.h"

namespace flotilla {

class BackupService final : public v1::Backups::CallbackService {
 public:
  // Both outlive the service.
  BackupService(Backups* backups, Executor* executor, CallGate gate = {})
      : backups_(backups), timers_(executor->NewStrand("backup streams")), gate_(std::move(gate)) {}

  grpc::ServerBidiReactor<v1::BackupClientMessage, v1::BackupNodeMessage>* Run(
      grpc::CallbackServerContext* context) override;

 private:
  Backups* const backups_;
  const std::unique_ptr<Strand> timers_;
  const CallGate gate_;
};

}  // namespace flotilla
