#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

// Bytes of a call that differ from request to request.
struct CallWeight {
  std::size_t operator()(const WriteCall& call) const { return call.command.size(); }
  std::size_t operator()(const GetCall& call) const { return call.key.size(); }
  std::size_t operator()(const BatchGetCall& call) const {
    std::size_t bytes = 0;
    for (const std::string& key : call.keys) bytes += key.size() + sizeof key;
    return bytes;
  }
  std::size_t operator()(const ScanCall& call) const {
    return call.request.start.size() + call.request.end.size();
  }
  std::size_t operator()(const AggregateCall& call) const {
    const kv::AggregateRequest& request = call.request;
    return request.start.size() + request.end.size() + request.filter_value.size() +
           request.resume.size();
  }
  std::size_t operator()(const TxnRecordCall& call) const { return call.anchor.size(); }
  std::size_t operator()(const UnlockCall& call) const { return call.key.size(); }
  std::size_t operator()(const HistoryCall& call) const { return call.request.key.size(); }
};

}  // namespace

std::size_t WeightOf(const GatewayRequest& request) {
  return 64 + std::visit(CallWeight(), request.call);
}

}  // namespace flotilla
