// Flotilla by one Pipeline stream, with no retries, sessions or routing.
#include <grpcpp/grpcpp.h>

#include <condition_variable>
#include <mutex>
#include <utility>
#include <vector>

#include "client/grpc_connector.h"
#include "flotilla/v1/kv.grpc.pb.h"
#include "tests/bench/system.h"

namespace flotilla::bench {
namespace {

class FlotillaStream final
    : public System,
      private grpc::ClientBidiReactor<v1::PipelineRequest, v1::PipelineResponse> {
 public:
  FlotillaStream(const std::string& address, std::string keyspace)
      : keyspace_(std::move(keyspace)), stub_(v1::KV::NewStub(client::NewChannel(address))) {
    stub_->async()->Pipeline(&context_, this);
    AddHold();  // Start() writes from outside the reactions.
    StartRead(&responses_);
    StartCall();
  }
  ~FlotillaStream() override {
    context_.TryCancel();
    RemoveHold();
    std::unique_lock lock(mutex_);
    ended_.wait(lock, [this] { return done_; });
  }

  std::string_view name() const override { return "flotilla"; }
  std::string_view api() const override { return "stream"; }

  void Start(OpKind kind, std::uint32_t key, std::uint64_t, Completion* completion) override {
    std::unique_lock lock(mutex_);
    if (broken_ || (kind != OpKind::kPut && kind != OpKind::kGet)) {
      lock.unlock();
      return completion->Done(false, 0);
    }
    if (free_ids_.empty()) {
      free_ids_.push_back(waiting_.size());
      waiting_.emplace_back();
    }
    v1::Request& request = *next_.add_requests();
    request.set_id(free_ids_.back());
    free_ids_.pop_back();
    waiting_[request.id()] = completion;
    const auto address = [&](auto& call) {
      call.set_key(KeyOf(key));
      if (!keyspace_.empty()) call.mutable_header()->set_keyspace(keyspace_);
    };
    if (kind == OpKind::kPut) {
      address(*request.mutable_put());
      request.mutable_put()->set_value(ValueOf(key));
    } else {
      address(*request.mutable_get());
    }
    Send(std::move(lock));
  }

 private:
  void Send(std::unique_lock<std::mutex> lock) {
    if (writing_ || completing_ || broken_ || next_.requests().empty()) return;
    writing_ = true;
    sent_.Swap(&next_);
    next_.Clear();
    lock.unlock();
    StartWrite(&sent_);
  }

  void OnWriteDone(bool) override {
    std::unique_lock lock(mutex_);
    writing_ = false;
    Send(std::move(lock));
  }

  // The requests that these responses cause leave in one message.
  void OnReadDone(bool ok) override {
    std::unique_lock lock(mutex_);
    if (!ok) {
      broken_ = true;
      const std::vector<Completion*> failed = std::exchange(waiting_, {});
      lock.unlock();
      for (Completion* const completion : failed) {
        if (completion != nullptr) completion->Done(false, 0);
      }
      return;
    }
    completing_ = true;
    for (const v1::Response& response : responses_.responses()) {
      Completion* const completion = std::exchange(waiting_[response.id()], nullptr);
      free_ids_.push_back(response.id());
      lock.unlock();
      completion->Done(response.has_put() || response.get().found(), 0);
      lock.lock();
    }
    completing_ = false;
    Send(std::move(lock));
    StartRead(&responses_);
  }

  void OnDone(const grpc::Status&) override {
    const std::lock_guard lock(mutex_);
    done_ = true;
    ended_.notify_all();
  }

  const std::string keyspace_;
  const std::unique_ptr<v1::KV::Stub> stub_;
  grpc::ClientContext context_;
  v1::PipelineRequest sent_;
  v1::PipelineResponse responses_;

  // It guards everything below.
  std::mutex mutex_;
  std::condition_variable ended_;
  v1::PipelineRequest next_;
  std::vector<Completion*> waiting_;  // by request id
  std::vector<std::uint64_t> free_ids_;
  bool writing_ = false;
  bool completing_ = false;
  bool broken_ = false;
  bool done_ = false;
};

}  // namespace

StatusOr<std::unique_ptr<System>> OpenFlotillaStream(const std::vector<std::string>& endpoints,
                                                     const std::string& keyspace) {
  ASSIGN_OR_RETURN(const std::string leader, FindFlotillaLeader(endpoints));
  return std::unique_ptr<System>(new FlotillaStream(leader, keyspace));
}

}  // namespace flotilla::bench
