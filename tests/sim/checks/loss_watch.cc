#include "tests/sim/checks/loss_watch.h"

#include <fmt/format.h>

#include <optional>
#include <utility>

#include "kv/format/command.h"

namespace flotilla::sim {
namespace {

constexpr char kName[] = "loose";
constexpr std::uint32_t kWrite = 55;
constexpr Duration kLossWithin = std::chrono::seconds(2);
constexpr std::uint64_t kPauseMsMax = 80;
constexpr double kMovesChance = 0.02;
constexpr std::uint64_t kSwitchMsMax = 6'000;
constexpr std::size_t kPlainStreams = 4;
constexpr std::size_t kPairStreams = 2;
constexpr std::uint64_t kEntriesMax = 16;
constexpr std::uint32_t kPageRows = 1000;
// Acknowledgements further apart were not given by one leader that nobody followed: it would have
// reached its bound.
constexpr Duration kOneStretch = std::chrono::milliseconds(500);

}  // namespace

LossWatch::LossWatch(EventLoop* loop, SimCluster* cluster, std::uint64_t seed)
    : loop_(loop),
      cluster_(cluster),
      roamer_({.seed = seed, .event = kWrite, .between_max = {}, .within = kLossWithin}, loop,
              cluster),
      kept_(cluster, &roamer_),
      streams_(kPlainStreams + kPairStreams) {
  for (std::size_t i = kPlainStreams; i < streams_.size(); ++i) streams_[i].pairs = true;
}

KeyspaceSpec LossWatch::Spec(bool refuse) {
  KeyspaceSpec spec;
  spec.name = kName;
  spec.retention = std::chrono::minutes(10);
  spec.split_keys = {"m"};
  spec.replication = {
      .mode = ReplicationMode::kAsync,
      .lag_max = {.time = {}, .bytes = 0, .entries = kEntriesMax, .refuse = refuse}};
  return spec;
}

std::string LossWatch::KeyOf(std::size_t stream, int number, bool partner) {
  return fmt::format("{}{}-{:06}", partner ? "z" : "a", stream, number);
}

void LossWatch::Start(kv::KeyspaceId keyspace, const Course& course) {
  keyspace_ = keyspace;
  course_ = course;
  for (std::size_t stream = 0; stream < streams_.size(); ++stream) WriteSoon(stream);
  if (course.switches) Switch();
}

void LossWatch::Switch() {
  const auto pause = std::chrono::milliseconds(roamer_.random().Below(kSwitchMsMax + 1));
  roamer_.After(pause, [this] {
    if (roamer_.ended()) return;
    const std::optional<int> node = roamer_.AnyNode();
    if (node) {
      wants_sync_ = !wants_sync_;
      waits_ = 0;
      const ReplicationMode mode = wants_sync_ ? ReplicationMode::kSync : ReplicationMode::kAsync;
      // Of two that are asked for at a time either may come last. A node that dies says no more.
      std::erase_if(asked_, [this](const auto& one) { return one.second < loop_->now(); });
      const bool alone = asked_.empty();
      asked_.emplace(++switches_, loop_->now() + 2 * kLossWithin);
      cluster_->node(*node)->ChangeDirectory(
          AlterKeyspaceCall{.name = kName, .replication = ReplicationChange{.mode = mode}},
          cluster_->process(*node)->Now() + kLossWithin,
          [this, alive = std::weak_ptr<bool>(alive_), alone,
           number = switches_](const DirectoryAnswer& answer) {
            if (alive.expired()) return;
            asked_.erase(number);
            // A node that could not be asked may lead, and answer by itself.
            const bool holds = alone && answer.status.ok() && answer.unsettled.empty();
            if (number == switches_ && wants_sync_ && holds) waits_ = number;
          });
    }
    Switch();
  });
}

void LossWatch::WriteSoon(std::size_t stream) {
  const auto pause = std::chrono::milliseconds(roamer_.random().Below(kPauseMsMax + 1));
  roamer_.After(pause, [this, stream] {
    if (!roamer_.ended()) Write(stream);
  });
}

void LossWatch::Write(std::size_t stream) {
  Stream& written = streams_[stream];
  if (written.rows.empty() || written.rows.back().acknowledged) {
    Row& row = written.rows.emplace_back();
    row.number = static_cast<int>(written.rows.size()) - 1;
  }
  const int number = written.rows.back().number;
  const std::string key = KeyOf(stream, number, false);
  const std::string partner = KeyOf(stream, number, true);
  kv::CommandView command{.keyspace = keyspace_, .session = {}, .ops = {}};
  command.ops.push_back({.key = key, .value = "v"});
  if (written.pairs) command.ops.push_back({.key = partner, .value = "v"});
  const bool stays =
      written.node && cluster_->running(*written.node) && !roamer_.random().Chance(kMovesChance);
  const std::optional<int> node = stays ? written.node : roamer_.AnyNode();
  if (!node) {
    WriteSoon(stream);
    return;
  }
  ++under_way_;
  written.node.reset();
  roamer_.Ask(*node, WriteCall{.command = Bytes(kv::EncodeCommand(command))},
              [this, stream, node, waits = waits_](const GatewayAnswer& answer) {
                --under_way_;
                loop_->Trace(answer.status.ok());
                if (answer.status.ok()) {
                  Row& row = streams_[stream].rows.back();
                  row.acknowledged = true;
                  row.stays = waits != 0 && waits == waits_;
                  row.by = answer.origin.node;
                  row.at = loop_->now();
                  ++acknowledged_;
                  streams_[stream].node = node;
                }
                WriteSoon(stream);
              });
}

void LossWatch::NoteEnd(int node) {
  if (!cluster_->running(node)) return;
  for (const auto& [group, shard] : cluster_->node(node)->DirectoryView()->shards()) {
    if (shard.keyspace == keyspace_ && cluster_->Leads(node, group)) ++leaders_lost_;
  }
}

void LossWatch::ReadAll() {
  kept_.Read([this] { AskPage(""); });
}

void LossWatch::AskPage(const std::string& start) {
  const auto again = [this, start] {
    roamer_.After(std::chrono::milliseconds(50), [this, start] { AskPage(start); });
  };
  const std::optional<int> node = roamer_.AnyNode();
  if (!node) {
    again();
    return;
  }
  kv::ScanRequest request{.keyspace = keyspace_, .start = start};
  request.limit = kPageRows;
  roamer_.Ask(*node, ScanCall{.request = request}, [this, again](const GatewayAnswer& answer) {
    if (!answer.status.ok()) {
      again();
      return;
    }
    const auto& page = std::get<kv::ScanPage>(answer.result);
    for (const kv::ScanRow& row : page.rows) found_.insert(row.key);
    if (page.more) {
      // Not from within the answer: nodes may fall meanwhile.
      roamer_.After({}, [this, next = page.resume_key] { AskPage(next); });
    } else {
      Judge();
    }
  });
}

void LossWatch::Judge() {
  for (std::size_t stream = 0; stream < streams_.size(); ++stream) {
    if (streams_[stream].pairs) {
      JudgePairs(stream);
    } else {
      JudgeStretches(stream);
    }
  }
  done_ = true;
}

void LossWatch::JudgePairs(std::size_t stream) {
  for (const Row& row : streams_[stream].rows) {
    const bool first = found_.contains(KeyOf(stream, row.number, false));
    const bool second = found_.contains(KeyOf(stream, row.number, true));
    if (first != second) {
      failure_ = fmt::format("of the pair {} one row is there and one is not",
                             KeyOf(stream, row.number, false));
    } else if (!first && row.acknowledged && !course_.merges) {
      failure_ = fmt::format(
          "the pair {}, written in one step over two shards, was acknowledged "
          "and is gone",
          KeyOf(stream, row.number, false));
    }
  }
}

void LossWatch::JudgeStretches(std::size_t stream) {
  std::uint64_t stretch = 0;
  const Row* before = nullptr;
  for (const Row& row : streams_[stream].rows) {
    if (!row.acknowledged) continue;
    if (found_.contains(KeyOf(stream, row.number, false))) {
      stretch = 0;
      continue;
    }
    if (row.stays) {
      failure_ =
          fmt::format("{} was acknowledged when the keyspace waited for a majority, and is gone",
                      KeyOf(stream, row.number, false));
      return;
    }
    ++lost_;
    if (kept_.IsMember(row.by) && !kept_.Has(KeyOf(stream, row.number, false))) {
      failure_ = fmt::format("{} was acknowledged by node {} and is gone, and no node has kept it",
                             KeyOf(stream, row.number, false), row.by.value());
      return;
    }
    const bool on = before != nullptr && before->by == row.by && row.at - before->at < kOneStretch;
    stretch = on && stretch > 0 ? stretch + 1 : 1;
    before = &row;
    if (stretch > kEntriesMax) {
      failure_ = fmt::format("node {} lost more than {} acknowledged writes at a stretch, up to {}",
                             row.by.value(), kEntriesMax, KeyOf(stream, row.number, false));
      return;
    }
  }
}

}  // namespace flotilla::sim
