#include "client/watch.h"

#include <algorithm>
#include <utility>

#include "client/client.h"
#include "client/errors.h"
#include "client/internal/transport/endpoint_rotation.h"
#include "client/internal/transport/grpc_world.h"
#include "client/internal/wire/watch_progress.h"
#include "flotilla/v1/watch.pb.h"

namespace flotilla::client {
namespace {

constexpr int kSilentIntervalsMin = 3;
constexpr int kSilentIntervalsMax = 96;

}  // namespace

class Watch::State {
 public:
  State(std::shared_ptr<BlockingWorld> world, const ClientOptions& client, WatchOptions options)
      : options_(std::move(options)),
        endpoints_(client, std::move(world), EndpointRotation::Nodes::kMembers),
        progress_(client.keyspace, options_),
        forward_stop_(options_.stop, [this] { Cancel(); }) {}

  Status Open() {
    RETURN_IF_ERROR(ExplainSilence(Connect(endpoints_.DefaultPlan())));
    // The node may fail before it sends the first update.
    endpoints_.FollowMembers();
    return absl::OkStatus();
  }

  StatusOr<WatchBatch> Next() {
    while (error_.ok()) {
      StatusOr<std::optional<WatchBatch>> batch = ReadUpdate();
      if (!batch.ok()) {
        error_ = Resume(batch.status());
      } else if (batch->has_value()) {
        return **std::move(batch);
      }
    }
    return error_;
  }

  void Cancel() { stop_.request_stop(); }
  const std::vector<WatchPart>& position() const { return progress_.position(); }

 private:
  BlockingWorld& world() const { return *endpoints_.world(); }

  static Status ExplainSilence(const Status& status) {
    if (ReasonOf(status) != Reason::kDeadlineExceeded) return status;
    return Annotate(status, "a watched shard or the node may be down");
  }

  Status Connect(EndpointRotation::Plan plan) {
    plan.stop = stop_.get_token();
    return endpoints_.RunConnected(
        plan, [&](const std::string& address, MonoTime deadline) -> Status {
          auto stream = world().OpenWatch(address, plan.stop);
          RETURN_IF_ERROR(stream->Start(progress_.Request(), deadline));
          ASSIGN_OR_RETURN(const v1::WatchUpdate* const first, stream->Read(deadline));
          if (first->has_error()) return FromWire(first->error());
          if (first->created().parts().empty()) {
            return Error(Reason::kInternal, "the node did not confirm the watch");
          }
          progress_.Begin(first->created());
          stream_ = std::move(stream);
          address_ = address;
          return absl::OkStatus();
        });
  }

  StatusOr<std::optional<WatchBatch>> ReadUpdate() {
    if (stop_.stop_requested()) return StoppedByCaller();
    const MonoTime deadline = world().Now() + silent_intervals_ * options_.checkpoint_interval;
    ASSIGN_OR_RETURN(v1::WatchUpdate* const update, stream_->Read(deadline));
    if (update->has_error()) return FromWire(update->error());
    endpoints_.FollowMembers();
    if (!update->has_events()) return std::optional<WatchBatch>();
    if (!update->events().fragment()) {
      silent_intervals_ = kSilentIntervalsMin;
      progressed_ = true;
    }
    return progress_.Apply(*update->mutable_events());
  }

  // Returns OK once the watch has a new stream, or else the error that ends it.
  Status Resume(const Status& cause) {
    endpoints_.MoveOn(address_);
    stream_.reset();
    if (stop_.stop_requested()) return StoppedByCaller();
    if (!endpoints_.PrepareRetry(cause)) return cause;
    const bool silent = ReasonOf(cause) == Reason::kDeadlineExceeded;
    if (options_.on_interruption) options_.on_interruption(ExplainSilence(cause));
    // A slow catch-up or a large response looks like silence too, and must eventually get through.
    if (silent) silent_intervals_ = std::min(2 * silent_intervals_, kSilentIntervalsMax);
    // Nodes that accept the watch and then fail it must not cause a busy loop.
    if (!std::exchange(progressed_, false)) {
      world().PauseUntil(world().Now() + endpoints_.options().backoff_max, stop_.get_token());
    }
    EndpointRotation::Plan plan = endpoints_.DefaultPlan();
    plan.deadline = MonoTime::max();
    plan.wait_for_ready = true;
    return Connect(plan);
  }

  const WatchOptions options_;
  EndpointRotation endpoints_;
  WatchProgress progress_;
  std::stop_source stop_;
  const std::stop_callback<std::function<void()>> forward_stop_;
  // Null once `error_` is set.
  std::unique_ptr<WatchStream> stream_;
  // The node of `stream_`.
  std::string address_;
  Status error_;
  // The node is abandoned after this many checkpoint intervals without an update.
  int silent_intervals_ = kSilentIntervalsMin;
  // Whether the position has advanced since the last interruption.
  bool progressed_ = true;
};

StatusOr<std::unique_ptr<Watch>> Watch::Open(const ClientOptions& client, WatchOptions options) {
  return OpenIn(std::make_shared<GrpcWorld>(client), client, std::move(options));
}

StatusOr<std::unique_ptr<Watch>> Watch::OpenIn(std::shared_ptr<BlockingWorld> world,
                                               const ClientOptions& client, WatchOptions options) {
  RETURN_IF_ERROR(ValidateOptions(client));
  auto state = std::make_unique<State>(std::move(world), client, std::move(options));
  RETURN_IF_ERROR(state->Open());
  return std::unique_ptr<Watch>(new Watch(std::move(state)));
}

Watch::Watch(std::unique_ptr<State> state) : state_(std::move(state)) {}

Watch::~Watch() = default;

StatusOr<WatchBatch> Watch::Next() { return state_->Next(); }

void Watch::Cancel() { state_->Cancel(); }

const std::vector<WatchPart>& Watch::position() const { return state_->position(); }

}  // namespace flotilla::client
