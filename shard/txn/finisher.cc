#include "shard/txn/finisher.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/planted.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

// For company; long enough for a few commits that follow each other, and nobody notices.
constexpr Duration kMoment = std::chrono::milliseconds(20);
// While the previous batch is still being finished, the next one grows for up to this long. Each
// batch costs three entries in every shard that it touches, whatever its size.
constexpr Duration kBatchLingerMax = std::chrono::milliseconds(200);
// On a contended key, each further log entry makes the next prepare wait for a sync.
constexpr Duration kReceiptsLinger = std::chrono::milliseconds(60);
// As many do not wait for more.
constexpr std::size_t kTogetherMax = 256;
constexpr std::size_t kHurriedMax = 1'000;
constexpr int kFinishTriesMax = 8;
constexpr Duration kFirstFinishPause = std::chrono::milliseconds(50);
constexpr Duration kFinishPauseMax = std::chrono::seconds(2);

const kv::TxnPart* PartFrom(const std::vector<kv::TxnPart>& spans, const std::string& key) {
  const auto found = std::find_if(spans.begin(), spans.end(),
                                  [&](const kv::TxnPart& span) { return span.first == key; });
  return found == spans.end() ? nullptr : &*found;
}

bool ResolvedAll(const GatewayAnswer& answer) {
  return answer.status.ok() && std::get<kv::WriteResult>(answer.result).obstacle == nullptr;
}

}  // namespace

void Finisher::Add(Ending ending) {
  ++settling_;
  const bool hurried = hurried_.erase(ending.txn) > 0 || ending.hurried;
  ending.hurried = hurried;
  due_.push_back(std::move(ending));
  if (hurried || due_.size() >= kTogetherMax) {
    Flush();
  } else if (!armed_) {
    armed_ = true;
    scope_->Spawn(FlushLater());
  }
}

void Finisher::Hurry(kv::TxnId txn) {
  if (const auto found = std::ranges::find(due_, txn, &Ending::txn); found != due_.end()) {
    found->hurried = true;
    Flush();
    return;
  }
  for (std::vector<Ending>* const batch : deciding_) {
    const auto found = std::ranges::find(*batch, txn, &Ending::txn);
    if (found == batch->end()) continue;
    if (!std::exchange(found->hurried, true)) scope_->Spawn(Release(ReleasesOf(*found)));
    return;
  }
  // Perhaps it is being prepared.
  if (hurried_.size() >= kHurriedMax) hurried_.erase(hurried_.begin());
  hurried_.insert(txn);
}

std::vector<Bytes> Finisher::ReleasesOf(const Ending& ending) const {
  std::vector<Bytes> commands;
  if (!ending.commit || ending.decided ||
      calls_->client().image()->cluster_version() < kCombinedCommitsVersion) {
    return commands;
  }
  for (std::uint32_t part = 0; part < ending.spans.size(); ++part) {
    const kv::TxnPart& span = ending.spans[part];
    // The decision itself resolves a part that begins at the anchor. And a retry must meet the
    // anchor's intent until the decision has recorded the session's result.
    const bool has_anchor = span.first <= ending.anchor && ending.anchor <= span.last;
    if (span.first == ending.anchor || (has_anchor && ending.has_session)) continue;
    const kv::TxnRelease release{.commit = ending.commit, .part = part, .last = span.last};
    commands.emplace_back(
        kv::EncodeTxnCommand({.key = span.first, .txn = ending.txn, .step = release}));
  }
  return commands;
}

Task<> Finisher::Release(std::vector<Bytes> commands) {
  co_await calls_->Steps(std::move(commands));
}

void Finisher::Defer(Ending ending) {
  if (deferred_.empty()) scope_->Spawn(FinishDeferred());
  std::erase_if(ending.spans, [&](const kv::TxnPart& span) { return span.first == ending.anchor; });
  deferred_.push_back(std::move(ending));
}

Task<> Finisher::FinishDeferred() {
  co_await SleepFor(kReceiptsLinger);
  std::vector<Ending> endings = std::exchange(deferred_, {});
  co_await FinishAll(std::move(endings));
}

Task<> Finisher::FlushLater() {
  // Also when the node stops: others would have to find out.
  const MonoTime latest = calls_->client().Now() + kBatchLingerMax;
  for (bool waits = true; waits;) {
    const bool running = co_await SleepFor(kMoment);
    waits = running && finishing_ > 0 && calls_->client().Now() < latest;
  }
  armed_ = false;
  if (due_.empty()) co_return;
  std::vector<Ending> endings = std::exchange(due_, {});
  ++finishing_;
  co_await FinishAll(std::move(endings));
  --finishing_;
}

void Finisher::Flush() {
  if (!due_.empty()) scope_->Spawn(FinishAll(std::exchange(due_, {})));
}

Task<> Finisher::FinishAll(std::vector<Ending> endings) {
  std::vector<Step> steps = co_await DecideAll(&endings);
  const std::vector<bool> resolved = co_await ResolveAll(&endings, std::move(steps));
  std::vector<Ending> finished;
  for (std::size_t i = 0; i < endings.size(); ++i) {
    if (resolved[i]) {
      finished.push_back(std::move(endings[i]));
    } else {
      scope_->Spawn(Settle(std::move(endings[i])));
    }
  }
  if (!finished.empty()) co_await ForgetAll(std::move(finished));
}

Task<std::vector<Finisher::Step>> Finisher::DecideAll(std::vector<Ending>* endings) {
  std::vector<std::size_t> open;
  std::vector<Bytes> commands;
  for (std::size_t i = 0; i < endings->size(); ++i) {
    const Ending& one = (*endings)[i];
    if (one.decided) continue;
    kv::TxnDecide decide{.commit = one.commit, .valid_until_ms = one.valid_until_ms};
    if (const kv::TxnPart* part = PartFrom(one.spans, one.anchor)) decide.last = part->last;
    open.push_back(i);
    commands.emplace_back(
        kv::EncodeTxnCommand({.key = one.anchor, .txn = one.txn, .step = decide}));
  }
  std::vector<std::size_t> releasing;
  for (const std::size_t i : open) {
    if (!(*endings)[i].hurried) continue;
    for (Bytes& release : ReleasesOf((*endings)[i])) {
      releasing.push_back(i);
      commands.push_back(std::move(release));
    }
  }
  std::vector<Step> steps;
  std::vector<bool> lost(endings->size(), false);
  std::vector<GatewayAnswer> answers;
  const auto listed = deciding_.insert(deciding_.end(), endings);
  if (!commands.empty()) answers = co_await calls_->Steps(std::move(commands));
  deciding_.erase(listed);
  std::vector<std::size_t> released(endings->size());
  for (std::size_t i = 0; i < releasing.size(); ++i) {
    if (ResolvedAll(answers[open.size() + i])) ++released[releasing[i]];
  }
  std::vector<std::string> resolved_to(endings->size());
  std::vector<bool> resolves(endings->size(), false);
  for (std::size_t i = 0; i < open.size(); ++i) {
    Ending& one = (*endings)[open[i]];
    const Status& status = answers[i].status;
    if (status.ok()) {
      const auto& result = std::get<kv::WriteResult>(answers[i].result);
      one.commit = result.timestamp;
      resolves[open[i]] = true;
      if (result.obstacle) resolved_to[open[i]] = result.obstacle->key;
    } else if (ReasonOf(status) == Reason::kTxnAborted || TxnCalls::IsDropped(status)) {
      // Rolled back; or the record went with its keyspace: what was answered holds for the others.
      if (!TxnCalls::IsDropped(status)) one.commit = Timestamp();
    } else {
      lost[open[i]] = true;
      continue;
    }
    one.decided = true;
  }
  std::vector<Ending> known;
  for (std::size_t i = 0; i < endings->size(); ++i) {
    Ending& one = (*endings)[i];
    if (lost[i]) {
      scope_->Spawn(Settle(std::move(one)));
      continue;
    }
    const kv::TxnPart* anchors = resolves[i] ? PartFrom(one.spans, one.anchor) : nullptr;
    if (released[i] + (anchors != nullptr && resolved_to[i].empty() ? 1 : 0) == one.spans.size()) {
      Defer(std::move(one));
      continue;
    }
    for (const kv::TxnPart& span : one.spans) {
      if (&span != anchors) {
        steps.push_back({.ending = known.size(), .first = span.first, .last = span.last});
      } else if (!resolved_to[i].empty()) {
        steps.push_back({.ending = known.size(), .first = resolved_to[i], .last = span.last});
      }
    }
    known.push_back(std::move(one));
  }
  *endings = std::move(known);
  co_return steps;
}

Task<std::vector<bool>> Finisher::ResolveAll(const std::vector<Ending>* endings,
                                             std::vector<Step> steps) {
  std::vector<bool> resolved(endings->size(), true);
  while (!steps.empty()) {
    std::vector<Bytes> commands;
    for (const Step& step : steps) {
      const Ending& one = (*endings)[step.ending];
      const kv::TxnResolve resolve{.commit = one.commit, .last = step.last};
      commands.emplace_back(
          kv::EncodeTxnCommand({.key = step.first, .txn = one.txn, .step = resolve}));
    }
    const std::vector<GatewayAnswer> answers = co_await calls_->Steps(std::move(commands));
    std::vector<Step> rest;
    for (std::size_t i = 0; i < steps.size(); ++i) {
      if (TxnCalls::IsDropped(answers[i].status)) continue;
      if (!answers[i].status.ok()) {
        resolved[steps[i].ending] = false;
        continue;
      }
      const auto& result = std::get<kv::WriteResult>(answers[i].result);
      if (!result.obstacle || result.obstacle->key > steps[i].last) continue;
      rest.push_back(std::move(steps[i]));
      rest.back().first = result.obstacle->key;
    }
    steps = std::move(rest);
  }
  co_return resolved;
}

// What is not known to be forgotten will be looked at when its time is up.
Task<> Finisher::ForgetAll(std::vector<Ending> endings) {
  const std::shared_ptr<const DirectoryImage> image = calls_->client().image();
  std::map<GroupId, std::vector<const Ending*>> by_group;
  for (const Ending& one : endings) {
    const ShardDescriptor* shard = image->Locate(one.anchor);
    by_group[shard == nullptr ? kFirstDataGroup : shard->group].push_back(&one);
  }
  std::vector<Bytes> commands;
  for (const auto& [group, all] : by_group) {
    kv::TxnForget forget;
    for (auto one = all.begin() + 1; one != all.end(); ++one) {
      forget.others.emplace_back((*one)->anchor, (*one)->txn);
    }
    commands.emplace_back(kv::EncodeTxnCommand(
        {.key = all.front()->anchor, .txn = all.front()->txn, .step = std::move(forget)}));
  }
  co_await calls_->Steps(std::move(commands));
  settling_ -= endings.size();
}

Task<> Finisher::Settle(Ending ending) {
  Backoff backoff = calls_->client().NewBackoff(kFirstFinishPause, kFinishPauseMax);
  for (int i = 0; i < kFinishTriesMax; ++i) {
    if (!ending.decided) {
      const MonoTime within = calls_->client().Now() + std::chrono::seconds(2);
      std::string anchor = ending.anchor;
      const kv::TxnDecide decide{.commit = ending.commit, .valid_until_ms = ending.valid_until_ms};
      const StatusOr<Timestamp> end =
          co_await calls_->Decide(ending.txn, std::move(anchor), decide, within);
      ending.decided = TxnCalls::IsKnown(end);
      if (ending.decided) ending.commit = end.ok() ? *end : Timestamp();
      // The record went with its keyspace; what was answered holds for the others.
      ending.decided |= TxnCalls::IsDropped(end.status());
    }
    if (ending.decided) {
      std::string anchor = ending.anchor;
      std::vector<kv::TxnPart> spans = ending.spans;
      const Status finished =
          co_await calls_->Finish(ending.txn, std::move(anchor), std::move(spans), ending.commit);
      if (finished.ok()) break;
    }
    // Whoever meets what is left settles it as well.
    const bool go_on = co_await SleepFor(backoff.Next());
    if (!go_on) break;
  }
  --settling_;
}

}  // namespace flotilla
