#include "node/control/replication_watch.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <atomic>
#include <mutex>
#include <utility>

#include "base/backoff.h"
#include "base/planted.h"
#include "flotilla/internal/member_calls.pb.h"
#include "shard/directory/job_edits.h"
#include "shard/wire/codec_parts.h"

namespace flotilla {
namespace {

constexpr Duration kConfirmTimeout = std::chrono::seconds(5);
// Whoever has changed a policy is told in time who has yet to hear of it.
constexpr Duration kPatienceMax = std::chrono::seconds(2);
// Between two looks at what a majority has.
constexpr Duration kWatchPause = std::chrono::milliseconds(5);
constexpr std::uint32_t kNoticeAttempts = 3;
// The transport reconnects within 100 ms.
constexpr Duration kNoticePauseMin = std::chrono::milliseconds(100);
constexpr Duration kNoticePauseMax = std::chrono::milliseconds(200);
constexpr std::uint64_t kPatienceMsMax = 60'000;

// On the raft strand of a leader. Its copy of the directory is as new as it must be.
void GoBy(const Directory& directory, Replica& replica) {
  const ReplicationPolicy wanted = directory.image()->ReplicationOf(replica.id());
  if (replica.replication() != wanted) replica.SetReplication(wanted);
}

bool LeadsIn(const Replica& replica, const raft::Core& core, raft::Term term) {
  return replica.leads() && core.role() == raft::Role::kLeader && core.term() == term;
}

// What many nodes answer, in any order and on any thread.
class Answers {
 public:
  using Done = Completion<std::vector<UnsettledNode>>;
  Answers(std::size_t count, Done done) : missing_(count), done_(std::move(done)) {}

  void Take(NodeId node, const Status& status) {
    std::unique_lock lock(mutex_);
    if (!status.ok())
      unsettled_.push_back({.node = node, .reason = std::string(MessageOf(status))});
    if (--missing_ > 0) return;
    lock.unlock();
    std::sort(unsettled_.begin(), unsettled_.end(),
              [](const UnsettledNode& a, const UnsettledNode& b) { return a.node < b.node; });
    done_(std::move(unsettled_));
  }

 private:
  std::mutex mutex_;
  std::vector<UnsettledNode> unsettled_;
  std::size_t missing_;
  Done done_;
};

}  // namespace

std::string EncodeReplicationNews(const ReplicationNews& news) {
  internal::ReplicationNoticeRequest out;
  out.set_keyspace_id(news.about.keyspace.value());
  out.set_group_id(news.about.group.value());
  out.set_directory_version(news.version.value());
  out.set_timeout_ms(TimeoutMs(news.patience));
  return out.SerializeAsString();
}

StatusOr<ReplicationNews> DecodeReplicationNews(std::string_view bytes) {
  internal::ReplicationNoticeRequest in;
  if (!ParseMessage(bytes, in) || in.timeout_ms() > kPatienceMsMax) return Malformed();
  return ReplicationNews{
      .about = {.keyspace = kv::KeyspaceId(in.keyspace_id()), .group = GroupId(in.group_id())},
      .version = Timestamp(in.directory_version()),
      .patience = std::chrono::milliseconds(in.timeout_ms())};
}

std::string EncodeReplicationResponse(const Status& status) {
  internal::ReplicationNoticeResponse out;
  ToMessage(status, *out.mutable_status());
  return out.SerializeAsString();
}

bool DecodeReplicationResponse(std::string_view bytes, Status& status) {
  internal::ReplicationNoticeResponse in;
  return ParseMessage(bytes, in) && FromMessage(in.status(), status);
}

ReplicationWatch::ReplicationWatch(World world) : world_(std::move(world)) {
  world_.calls->Handle(
      raft::PeerMethod::kReplication,
      [this](NodeId, std::uint64_t, const Bytes& body, raft::PeerCalls::Reply reply) {
        auto answer = [reply = std::move(reply)](const Status& status) mutable {
          reply(Bytes(EncodeReplicationResponse(status)));
        };
        const StatusOr<ReplicationNews> news = DecodeReplicationNews(body.view());
        if (!news.ok()) {
          answer(news.status());
          return;
        }
        world_.scope->strand().Post([this, news = *news, answer = std::move(answer)]() mutable {
          if (!world_.scope->stopping()) world_.scope->Spawn(Answer(news, std::move(answer)));
        });
      });
}

void ReplicationWatch::LookAtAll() {
  for (const std::shared_ptr<Replica>& replica : world_.replicas()) Look(replica);
}

void ReplicationWatch::Look(const std::shared_ptr<Replica>& replica) {
  if (!replica->leads()) return;
  if (world_.directory->image()->ReplicationOf(replica->id()) == replica->replication()) return;
  replica->group().Post([this, replica] {
    const raft::Core& core = replica->group().core();
    if (core.role() != raft::Role::kLeader) return;
    const bool wants_async = world_.directory->image()->ReplicationOf(replica->id()).asynchronous();
    // One that is asynchronous has confirmed it in this leadership.
    if (!wants_async || replica->replication().asynchronous()) {
      GoBy(*world_.directory, *replica);
    } else {
      world_.scope->strand().Post(
          [this, replica, term = core.term()] { OnLeading(replica, term); });
    }
  });
}

void ReplicationWatch::OnLeading(const std::shared_ptr<Replica>& replica, raft::Term term) {
  if (world_.scope->stopping() || !confirming_.insert(replica->id()).second) return;
  world_.scope->Spawn(Confirm(replica, term));
}

Task<> ReplicationWatch::Confirm(std::shared_ptr<Replica> replica, raft::Term term) {
  Status fresh;
  if (!Planted(Plant::kPolicyUnconfirmed)) {
    fresh = co_await world_.editor->Refresh(world_.clock->Now() + kConfirmTimeout);
  }
  confirming_.erase(replica->id());
  if (!fresh.ok()) co_return;  // there will be another look
  replica->group().Post([this, replica, term] {
    if (LeadsIn(*replica, replica->group().core(), term)) GoBy(*world_.directory, *replica);
  });
}

// ---- news ---------------------------------------------------------------------------------------

// What is looked at on the raft strand of one leader.
struct ReplicationWatch::Pending {
  std::shared_ptr<Replica> replica;
  raft::Term term;     // zero: it has not been looked at yet
  raft::Index target;  // a majority must have all up to here
  std::atomic<bool> settled{false};
};

Task<> ReplicationWatch::Answer(ReplicationNews news, UniqueFunction<void(Status)> done) {
  const Status followed = co_await Follow(news);
  done(followed);
}

Task<Status> ReplicationWatch::Follow(ReplicationNews news) {
  const MonoTime deadline = world_.clock->Now() + news.patience;
  const Status reached = co_await world_.editor->Reach(news.version, deadline);
  if (!reached.ok()) co_return reached;
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  std::vector<std::shared_ptr<Pending>> pending;
  for (const std::shared_ptr<Replica>& replica : world_.replicas()) {
    const ShardDescriptor* shard = image->Find(replica->id());
    if (shard == nullptr || !news.about.Covers(*shard) || !replica->leads()) continue;
    pending.push_back(std::make_shared<Pending>());
    pending.back()->replica = replica;
    Look(replica);  // for one that is to be asynchronous
  }
  while (!pending.empty()) {
    for (const std::shared_ptr<Pending>& one : pending) {
      one->replica->group().Post([this, one] {
        Replica& replica = *one->replica;
        const raft::Core& core = replica.group().core();
        const bool first = !one->term;
        if (first) one->term = core.term();
        // Who leads next has confirmed its policy.
        if (!LeadsIn(replica, core, one->term)) {
          one->settled = true;
        } else if (const auto wanted = world_.directory->image()->ReplicationOf(replica.id());
                   wanted.asynchronous()) {
          one->settled = replica.replication() == wanted;
        } else {
          if (first) {
            GoBy(*world_.directory, replica);
            one->target = core.last_index();
          }
          one->settled = core.commit() >= one->target;
        }
      });
    }
    const bool go_on = co_await SleepFor(kWatchPause);
    std::erase_if(pending, [](const auto& one) { return one->settled.load(); });
    if (pending.empty()) break;
    if (!go_on || world_.clock->Now() >= deadline) {
      co_return Error(Reason::kNoQuorum,
                      fmt::format("{} of the node's groups (such as group {}) have not yet "
                                  "replicated their acknowledged writes to a majority",
                                  pending.size(), pending.front()->replica->id().value()));
    }
  }
  co_return absl::OkStatus();
}

Task<Status> ReplicationWatch::SendNotice(NodeId node, ReplicationNews news) {
  const StatusOr<Bytes> answer =
      co_await AwaitCallback<StatusOr<Bytes>>([&](Completion<StatusOr<Bytes>> done) {
        world_.calls->Call(node, raft::PeerMethod::kReplication, Bytes(EncodeReplicationNews(news)),
                           news.patience * 3 / 2, {}, std::move(done));
      });
  Status status = answer.status();
  if (answer.ok() && !DecodeReplicationResponse(answer->view(), status)) status = Malformed();
  co_return status;
}

// A notice is idempotent, and a broken connection does not show that the node is down.
Task<> ReplicationWatch::Tell(NodeId node, ReplicationNews news,
                              UniqueFunction<void(Status)> done) {
  const MonoTime deadline = world_.clock->Now() + news.patience;
  Status status;
  for (Backoff backoff(kNoticePauseMin, kNoticePauseMax, news.version.value() + node.value());;) {
    status = co_await SendNotice(node, news);
    if (ReasonOf(status) != Reason::kUnreachable) break;
    const Duration pause = backoff.Next();
    news.patience = deadline - world_.clock->Now() - pause;
    if (backoff.failures() == kNoticeAttempts || news.patience < kNoticePauseMin) break;
    const bool go_on = co_await SleepFor(pause);
    if (!go_on) break;
  }
  done(status);
}

Task<std::vector<UnsettledNode>> ReplicationWatch::Settle(ReplicationConcern about,
                                                          Timestamp version, MonoTime deadline) {
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  // All members: a node that was removed from a group while it was cut off may still lead it.
  std::set<NodeId> nodes;
  for (const auto& [node, record] : image->nodes()) {
    if (!HasLeft(*image, record)) nodes.insert(node);
  }
  if (nodes.empty() || world_.scope->stopping()) co_return std::vector<UnsettledNode>();
  const ReplicationNews news{.about = about,
                             .version = version,
                             .patience = std::clamp<Duration>((deadline - world_.clock->Now()) / 2,
                                                              kWatchPause, kPatienceMax)};
  std::vector<UnsettledNode> unsettled = co_await AwaitCallback<std::vector<UnsettledNode>>(
      [&](Completion<std::vector<UnsettledNode>> done) {
        const auto answers = std::make_shared<Answers>(nodes.size(), std::move(done));
        for (const NodeId node : nodes) {
          auto take = [answers, node](const Status& status) { answers->Take(node, status); };
          world_.scope->Spawn(node == world_.self() ? Answer(news, take) : Tell(node, news, take));
        }
      });
  co_return unsettled;
}

}  // namespace flotilla
