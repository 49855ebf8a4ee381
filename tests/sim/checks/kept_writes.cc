#include "tests/sim/checks/kept_writes.h"

#include <optional>

namespace flotilla::sim {
namespace {

constexpr Duration kPause = std::chrono::milliseconds(50);
constexpr Duration kKeptWithin = std::chrono::seconds(2);

}  // namespace

void KeptWrites::Read(std::function<void()> done) {
  done_ = std::move(done);
  List();
}

void KeptWrites::Soon(Closure closure) { roamer_->After(kPause, std::move(closure)); }

void KeptWrites::List() {
  const std::optional<int> node = roamer_->AnyNode();
  if (!node) return Soon([this] { List(); });
  members_.clear();
  for (const auto& [id, record] : cluster_->node(*node)->DirectoryView()->nodes()) {
    if (record.role != NodeRole::kDecommissioned) members_.insert(id);
  }
  cluster_->node(*node)->ListLostWrites(cluster_->process(*node)->Now() + kKeptWithin,
                                        [this, alive = std::weak_ptr(alive_)](LostListing listing) {
                                          if (alive.expired()) return;
                                          if (!listing.silent.empty())
                                            return Soon([this] { List(); });
                                          unread_ = std::move(listing.found);
                                          Soon([this] { ReadNext({}); });
                                        });
}

void KeptWrites::ReadNext(const LostCursor& from) {
  if (unread_.empty()) return done_();
  const std::optional<int> node = roamer_->AnyNode();
  if (!node) return Soon([this, from] { ReadNext(from); });
  const auto& [keeper, suffix] = unread_.back();
  cluster_->node(*node)->AskLostWrites(
      keeper, {.verb = LostVerb::kRead, .name = NameOf(suffix), .from = from},
      cluster_->process(*node)->Now() + kKeptWithin,
      [this, from, alive = std::weak_ptr(alive_)](LostAnswer answer) {
        if (alive.expired()) return;
        if (!answer.status.ok()) return Soon([this, from] { ReadNext(from); });
        for (LostWrite& write : answer.page.writes) keys_.insert(std::move(write.key));
        if (!answer.page.more) unread_.pop_back();
        Soon([this, next = answer.page.more ? answer.page.next : LostCursor()] { ReadNext(next); });
      });
}

}  // namespace flotilla::sim
