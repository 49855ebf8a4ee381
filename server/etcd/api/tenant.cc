#include "server/etcd/api/tenant.h"

#include <algorithm>
#include <chrono>

#include "server/etcd/api/requests.h"

namespace flotilla::etcd {
namespace {

// By Work. While others use the node too, MemoryQueue allows an eighth of each.
constexpr std::array<std::size_t, 7> kTurnsMax{2048, 32, 16, 16 << 20, 8192, 1, 1};
// The small calls that run at once hold no more bytes than the large ones.
constexpr std::size_t kLargeWriteBytes = 16 << 10;
constexpr Duration kSharedFor = std::chrono::seconds(30);

Work WorkOf(const pb::RangeRequest& range) {
  if (range.range_end().empty()) return Work::kSmall;
  const bool is_sorted = range.sort_order() != pb::RangeRequest::NONE;
  return ReturnsFewKeys(range) && !is_sorted ? Work::kScan : Work::kList;
}

Work WorkOf(const pb::DeleteRangeRequest& removal) {
  if (removal.range_end().empty()) return Work::kSmall;
  return removal.prev_kv() ? Work::kList : Work::kScan;
}

// The heaviest of its parts.
Work WorkOf(const pb::TxnRequest& txn) {
  Work work = Work::kSmall;
  for (const pb::Compare& compare : txn.compare()) {
    if (!compare.range_end().empty()) work = Work::kScan;
  }
  for (const auto* const branch : {&txn.success(), &txn.failure()}) {
    for (const pb::RequestOp& op : *branch) {
      work = std::max({work, WorkOf(op.request_range()), WorkOf(op.request_delete_range()),
                       op.has_request_txn() ? WorkOf(op.request_txn()) : Work::kSmall});
    }
  }
  return work;
}

template <class Request>
const Request* As(const MethodInfo& method, const Message* request) {
  return method.request == &Request::default_instance() ? static_cast<const Request*>(request)
                                                        : nullptr;
}

Work WorkOf(const MethodInfo& method, const Message* request) {
  if (const auto* range = As<pb::RangeRequest>(method, request)) return WorkOf(*range);
  if (const auto* txn = As<pb::TxnRequest>(method, request)) return WorkOf(*txn);
  if (const auto* removal = As<pb::DeleteRangeRequest>(method, request)) return WorkOf(*removal);
  if (const auto* ttl = As<pb::LeaseTimeToLiveRequest>(method, request); ttl && ttl->keys())
    return Work::kScan;
  if (const auto* alarm = As<pb::AlarmRequest>(method, request))
    return alarm->action() == pb::AlarmRequest::GET ? Work::kSmall : Work::kChange;
  if (method.http_path == "kv/compaction") return Work::kChange;
  const bool scans = method.http_path == "lease/leases" || method.http_path == "election/leader" ||
                     method.http_path == "maintenance/status";
  return scans ? Work::kScan : Work::kSmall;
}

}  // namespace

std::optional<Turn> TurnOf(const MethodInfo& method, const Message* request) {
  if (method.http_path == "kv/rangestream" || method.http_path.starts_with("maintenance/hash"))
    return Turn{Work::kList};
  if (method.lasts()) return std::nullopt;
  const Work work = WorkOf(method, request);
  const std::size_t bytes = request->ByteSizeLong();
  return work == Work::kSmall && bytes > kLargeWriteBytes ? Turn{Work::kLargeWrite, bytes}
                                                          : Turn{work};
}

Tenants::Tenants(const Options& options, const Clock* clock)
    : calls_(std::make_shared<FairShare::Pool>(options.calls)),
      connections_(std::make_shared<FairShare::Pool>(options.connections)),
      request_bytes_(std::make_shared<FairShare::Pool>(options.request_bytes)),
      response_bytes_(std::make_shared<FairShare::Pool>(options.response_bytes)) {
  activity_->clock = clock;
}

std::shared_ptr<Tenant> Tenants::Of(const std::string& name) {
  const MutexLock lock(mutex_);
  if (const auto found = tenants_.find(name); found != tenants_.end()) return found->second;
  if (tenants_.size() >= sweep_at_) {
    std::erase_if(tenants_, [](const auto& one) {
      // A response may outlive its call.
      return one.second.use_count() == 1 && one.second->response_bytes.use_count() == 1;
    });
    sweep_at_ = 2 * tenants_.size() + 64;
  }
  std::shared_ptr<Tenant> tenant(new Tenant{
      name, std::make_shared<FairShare>(calls_), std::make_shared<FairShare>(connections_),
      std::make_shared<FairShare>(request_bytes_), std::make_shared<FairShare>(response_bytes_)});
  const MemoryPressure is_shared = [activity = activity_] {
    return activity->clock->Now() < activity->shared_until.load();
  };
  for (std::size_t i = 0; i < kTurnsMax.size(); ++i)
    tenant->turns.at(i) = std::make_shared<MemoryQueue>(kTurnsMax.at(i), is_shared);
  return tenants_[name] = tenant;
}

void Tenants::NoteCall(const Tenant* tenant) {
  if (activity_->last.load(std::memory_order_relaxed) == tenant) return;
  activity_->last = tenant;
  activity_->shared_until = activity_->clock->Now() + kSharedFor;
}

}  // namespace flotilla::etcd
