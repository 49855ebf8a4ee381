// Calls to the etcd front end of a whole node: each call ends exactly once, no error is an internal
// one, and the node serves afterwards. Unary calls run in turn, and those that last stay open.
//
// input: (prefixed (method's HTTP path, prefixed; (prefixed request)*))*

#include <deque>
#include <memory>
#include <optional>

#include "etcd/election.pb.h"
#include "etcd/lock.pb.h"
#include "etcd/server.pb.h"
#include "server/etcd/api/frontend.h"
#include "tests/fuzz/fuzz.h"
#include "tests/fuzz/lone_node.h"
#include "tests/fuzz/messages.h"

namespace flotilla::fuzz {
namespace {

namespace pb = etcdserverpb;
using Requests = std::deque<std::unique_ptr<etcd::Message>>;

constexpr std::size_t kEtcdCallsMax = 32;

class FuzzedCall final : public etcd::Call {
 public:
  explicit FuzzedCall(Requests requests) : requests_(std::move(requests)) {}

  const std::optional<Status>& end() const { return end_; }
  auth::Credentials credentials() const override { return {}; }
  void End(const Status& status, etcd::Message* response) override {
    CHECK(!end_.has_value()) << "a call has ended twice";
    CHECK(status.ok() || response == nullptr);
    CHECK(status.code() != absl::StatusCode::kInternal) << status.ToString();
    end_ = status;
  }

 private:
  void BeginRead() override {
    if (requests_.empty()) return;
    std::unique_ptr<etcd::Message> next = std::move(requests_.front());
    requests_.pop_front();
    OnRead(std::move(next));
  }
  void BeginWrite(const etcd::Message&) override {
    CHECK(!end_.has_value()) << "a response follows the end of its call";
    OnWritten();
  }

  Requests requests_;
  std::optional<Status> end_;
};

// Null if `bytes` name no method or have no request for it.
std::shared_ptr<FuzzedCall> StartEtcdCall(LoneNode& node, etcd::Frontend& frontend,
                                          std::string_view bytes) {
  Reader reader(bytes);
  std::string_view part;
  const etcd::MethodInfo* const method = reader.Prefixed(part) ? etcd::FindMethod(part) : nullptr;
  if (method == nullptr) return nullptr;
  Requests requests;
  while (reader.Prefixed(part)) {
    std::unique_ptr<etcd::Message> request(method->request->New());
    if (request->ParseFromArray(part.data(), static_cast<int>(part.size())))
      requests.push_back(std::move(request));
  }
  if (requests.empty()) return nullptr;
  std::unique_ptr<etcd::Message> unary = method->streams() ? nullptr : std::move(requests.front());
  const auto call =
      std::make_shared<FuzzedCall>(method->streams() ? std::move(requests) : Requests());
  frontend.Start({method, call, std::move(unary)});
  const auto ended = [&] { return call->end().has_value(); };
  if (method->lasts()) {
    node.RunUntil(ended, std::chrono::milliseconds(50));
  } else {
    CHECK(node.RunUntil(ended, std::chrono::seconds(60))) << method->name << " does not end";
  }
  return call;
}

template <class Request>
std::string EtcdCallOf(std::string_view path, const std::string& text) {
  std::string call;
  AppendPrefixed(call, path);
  return call + WriteText<Request>(text);
}

std::string EtcdInput(const std::vector<std::string>& calls) {
  std::string input;
  for (const std::string& call : calls) AppendPrefixed(input, call);
  return input;
}

}  // namespace

void Fuzz(std::string_view input) {
  LoneNode node(std::make_shared<sim::SimFileSystem>());
  CHECK(node.Open(LoneNode::NewestOptions()).ok());
  CHECK(node.RunUntilReady());
  auto owned = std::make_shared<etcd::Frontend>(
      etcd::Frontend::Options{},
      etcd::Frontend::World{.executor = &node.executor(), .node = &node.node()});
  etcd::Frontend* const frontend = owned.get();
  node.Own(std::move(owned));
  std::vector<std::shared_ptr<FuzzedCall>> calls;
  Reader reader(input);
  for (std::string_view bytes; calls.size() < kEtcdCallsMax && reader.Prefixed(bytes);) {
    if (auto call = StartEtcdCall(node, *frontend, bytes)) calls.push_back(std::move(call));
  }
  node.RunUntil([] { return false; }, std::chrono::milliseconds(300));
  const auto put = StartEtcdCall(node, *frontend, EtcdCallOf<pb::PutRequest>("kv/put", "key: 'k'"));
  CHECK(put->end()->ok()) << put->end()->ToString();
  bool stopped = false;
  frontend->Drain();
  frontend->Stop([&] { stopped = true; });
  CHECK(node.RunUntil([&] { return stopped; }, std::chrono::seconds(60)));
  for (const auto& call : calls) CHECK(call->end().has_value());
  CHECK(!node.fatal().has_value()) << node.fatal()->ToString();
}

std::vector<std::string> Seeds() {
  const std::string grant = EtcdCallOf<pb::LeaseGrantRequest>("lease/grant", "ID: 7 TTL: 2");
  const std::string put = EtcdCallOf<pb::PutRequest>("kv/put", "key: 'a' value: '1' prev_kv: true");
  const std::string leased = EtcdCallOf<pb::PutRequest>("kv/put", "key: 'b' lease: 7");
  const std::string watch =
      EtcdCallOf<pb::WatchRequest>("watch",
                                   "create_request { key: 'a' range_end: 'z' prev_kv: true }") +
      WriteText<pb::WatchRequest>("progress_request {}") +
      WriteText<pb::WatchRequest>("cancel_request {}");
  const std::string range = EtcdCallOf<pb::RangeRequest>(
      "kv/range", "key: 'a' range_end: 'z' limit: 1 sort_order: DESCEND sort_target: VALUE");
  const std::string txn = EtcdCallOf<pb::TxnRequest>("kv/txn", R"(
      compare { key: "a" target: VERSION result: GREATER version: 0 }
      success { request_delete_range { key: "b" range_end: "c" prev_kv: true } }
      success { request_txn { success { request_put { key: "a" ignore_value: true } } } }
      failure { request_range { key: "a" count_only: true } })");
  return {
      EtcdInput({put, range, txn}),
      EtcdInput(
          {watch, put, txn, EtcdCallOf<pb::CompactionRequest>("kv/compaction", "revision: 1")}),
      EtcdInput({grant, leased, EtcdCallOf<pb::LeaseKeepAliveRequest>("lease/keepalive", "ID: 7"),
                 EtcdCallOf<pb::LeaseTimeToLiveRequest>("lease/timetolive", "ID: 7 keys: true"),
                 EtcdCallOf<pb::LeaseRevokeRequest>("lease/revoke", "ID: 7")}),
      EtcdInput(
          {grant, EtcdCallOf<v3lockpb::LockRequest>("lock/lock", "name: 'l' lease: 7"),
           EtcdCallOf<v3electionpb::CampaignRequest>("election/campaign", "name: 'e' lease: 7"),
           EtcdCallOf<v3electionpb::LeaderRequest>("election/observe", "name: 'e'")})};
}

}  // namespace flotilla::fuzz
