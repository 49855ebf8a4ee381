// Converts the request and the report of a disaster recovery.
#pragma once

#include "flotilla/v1/cluster.pb.h"
#include "shard/api/recover_request.h"

namespace flotilla {

RecoverRequest DecodeRecover(const v1::RecoverRequest& request);
void EncodeRecovery(const internal::RecoveryReport& report, v1::RecoverResponse& out);

}  // namespace flotilla
