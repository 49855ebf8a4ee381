#include "tests/sim/loads/feed_client.h"

#include <algorithm>
#include <iterator>
#include <utility>

namespace flotilla::sim {

struct FeedClient::Inbox final : WatchSink {
  explicit Inbox(NodeCaller* owner) : caller(owner) {}

  void OnUpdates(std::vector<WatchUpdate> arrived, std::size_t arrived_bytes) override {
    // This cannot wait for Poll(), because every upgraded node may have crashed by then.
    for (const WatchUpdate& update : arrived) {
      if (update.kind == WatchUpdate::Kind::kCreated) caller->CheckStatus("a watch", Status());
    }
    std::ranges::move(arrived, std::back_inserter(updates));
    bytes += arrived_bytes;
  }

  NodeCaller* const caller;
  std::vector<WatchUpdate> updates;
  std::size_t bytes = 0;
};

FeedClient::FeedClient(NodeCaller* caller, const std::vector<WatchSpec>& specs)
    : caller_(caller), mirrors_(specs.begin(), specs.end()) {}

void FeedClient::Connect(NodeCaller::Target target) {
  inbox_ = std::make_shared<Inbox>(caller_);
  unconsumed_bytes_ = 0;
  stream_ = caller_->cluster().node(target.node)->feeds().Open(inbox_);
  // The updates that have arrived are still processed.
  end_hook_ = caller_->cluster().BeforeEnd(target.node, [this] { stream_ = nullptr; });
  std::vector<WatchSpec> specs;
  for (FeedMirror& mirror : mirrors_) specs.push_back(mirror.Resume(next_id_++));
  stream_->Add(std::move(specs));
}

void FeedClient::Disconnect() {
  stream_ = nullptr;
  end_hook_ = nullptr;
}

FeedClient::News FeedClient::Poll() {
  News news;
  if (!inbox_) return news;
  unconsumed_bytes_ += std::exchange(inbox_->bytes, 0);
  for (const WatchUpdate& update : std::exchange(inbox_->updates, {})) Process(update, news);
  return news;
}

void FeedClient::Process(const WatchUpdate& update, News& news) {
  const auto mirror = std::ranges::find_if(
      mirrors_, [&](const FeedMirror& one) { return one.spec().id == update.id; });
  // Updates may still arrive for a cancelled watch.
  if (mirror == mirrors_.end()) return;
  const auto watch = static_cast<std::size_t>(mirror - mirrors_.begin());
  if (update.kind == WatchUpdate::Kind::kFailed) {
    caller_->CheckStatus(mirror->Describe(), update.error);
    if (ReasonOf(update.error) != Reason::kTimestampTooOld) return Disconnect();
    news.too_old.push_back(watch);
    return;
  }
  if (update.kind == WatchUpdate::Kind::kCreated && !mirror->checkpoint()) {
    news.started.push_back(watch);
  }
  news.events += update.changes.size();
  mirror->Receive(update);
  caller_->Fail(mirror->failure());
}

void FeedClient::Consume() {
  if (stream_ && unconsumed_bytes_ > 0) stream_->Consumed(std::exchange(unconsumed_bytes_, 0));
}

void FeedClient::Replace(std::size_t watch) {
  if (stream_) stream_->Remove({mirrors_[watch].spec().id});
  Add(watch);
}

void FeedClient::Restart(std::size_t watch) {
  WatchSpec spec = mirrors_[watch].spec();
  spec.after = Timestamp();
  spec.snapshot_from = spec.range.start;
  mirrors_[watch] = FeedMirror(std::move(spec));
  Add(watch);
}

void FeedClient::Add(std::size_t watch) {
  WatchSpec spec = mirrors_[watch].Resume(next_id_++);
  if (stream_) stream_->Add({std::move(spec)});
}

}  // namespace flotilla::sim
