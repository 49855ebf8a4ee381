#include "client/internal/routing/txn_target.h"

namespace flotilla::client {

void TxnTarget::Regard(const v1::TxnRequest& request) {
  if (known_) return;
  const auto found = [this](const auto& part, std::string_view key) {
    if (part.has_keyspace()) keyspace_ = part.keyspace();
    key_ = key;
    known_ = true;
  };
  switch (request.request_case()) {
    case v1::TxnRequest::kBegin:
      keyspace_ = request.begin().keyspace();
      return;
    case v1::TxnRequest::kGet:
      return found(request.get(), request.get().key());
    case v1::TxnRequest::kBatchGet:
      if (!request.batch_get().keys().empty()) {
        found(request.batch_get(), request.batch_get().keys(0));
      }
      return;
    case v1::TxnRequest::kScan: {
      const v1::TxnScan& scan = request.scan();
      return found(scan, scan.prefix().empty() ? scan.start() : scan.prefix());
    }
    case v1::TxnRequest::kPut:
      return found(request.put(), request.put().key());
    case v1::TxnRequest::kDelete:
      return found(request.delete_(), request.delete_().key());
    case v1::TxnRequest::kExecute: {
      const v1::ExecuteRequest& all = request.execute();
      keyspace_ = all.keyspace();
      if (!all.compare().empty()) return found(all.compare(0), all.compare(0).key());
      if (all.success().empty()) return;
      const v1::ExecuteOperation& first = all.success(0);
      if (first.has_get()) return found(first.get(), first.get().key());
      if (first.has_put()) return found(first.put(), first.put().key());
      return found(first.delete_(), first.delete_().key());
    }
    default:
      return;
  }
}

}  // namespace flotilla::client
