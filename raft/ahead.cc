#include "raft/ahead.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/planted.h"

namespace flotilla::raft {
namespace {

// Looks between two tries on a full disk.
constexpr int kRetryLooks = 100;
// How long writes wait for a quorum that a newer base needs: in all, and while it says nothing.
constexpr int kRenewingTicksMax = 50;
constexpr int kSilentTicksMax = 2;
// The same for a log that is far too long.
constexpr int kPatientTicksMax = 500;
constexpr int kPatientSilentTicksMax = 30;
constexpr int kTicksBetweenRenewals = 500;
constexpr std::size_t kReadBytes = 4 << 20;

// The first entry of this log that the request would have the core overwrite; zero: none.
Index FirstOverwritten(const Core& core, const AppendRequest& request) {
  for (const Entry& entry : request.entries) {
    if (entry.index <= core.commit()) continue;
    const std::optional<Term> term = core.TermAt(entry.index);
    if (!term) return Index();
    if (*term != entry.term) return entry.index;
  }
  return Index();
}

}  // namespace

Ahead::Ahead(World world, Index last) : world_(std::move(world)) {
  if (world_.machine->answered_ahead()) told_ = last;
}

void Ahead::Note(const std::vector<Entry>& entries) {
  while (!barriers_.empty() && barriers_.back().index >= entries.front().index) {
    barriers_.pop_back();
  }
  for (const Entry& entry : entries) {
    if (entry.kind != EntryKind::kCommand) {
      barriers_.push_back({.index = entry.index, .kind = entry.kind});
    }
  }
}

void Ahead::OnPersisted(const PersistToken& token, const Core& core) {
  if (core.role() != Role::kLeader || token.last_term != core.term()) return;
  durable_ = token.last_index;
  durable_in_ = token.last_term;
}

void Ahead::Renew(bool long_log) {
  if (state_ != State::kAhead || renewing_ticks_ > 0) return;
  ticks_until_renewal_ = kTicksBetweenRenewals;  // if it cannot begin, too
  const int needed = 2 * std::max(lag_ticks_, followed_ticks_);
  const bool patient = long_log && needed <= kPatientTicksMax;
  silent_ticks_max_ = patient ? kPatientSilentTicksMax : kSilentTicksMax;
  if (silent_ticks_ >= silent_ticks_max_) return;
  renewing_ticks_ = patient ? std::max(needed, kRenewingTicksMax) : kRenewingTicksMax;
}

void Ahead::Tick() {
  silent_ticks_ = committed_ < told_ ? silent_ticks_ + 1 : 0;
  if (renewing_ticks_ > 0) --renewing_ticks_;
  if (silent_ticks_ >= silent_ticks_max_) renewing_ticks_ = 0;
  if (ticks_until_renewal_ > 0) --ticks_until_renewal_;
  ++followed_ticks_;
  if (committed_ < followed_) return;
  lag_ticks_ = std::exchange(followed_ticks_, 0);
  followed_ = told_;
}

Index Ahead::Reach(const Core& core, Index given) {
  const bool leads = core.role() == Role::kLeader && durable_in_ == core.term();
  if (!answers() || !leads) return given;
  Index reach = durable_;
  for (const Barrier& barrier : barriers_) {
    if (barrier.index > given) reach = std::min(reach, barrier.index.Previous());
  }
  if (reach <= given) return given;
  told_ = reach;
  return reach;
}

// Who applies a kControl entry once more after a crash must find all of it on disk: it is not to
// lie between the base and the state.
void Ahead::OnCommitted(Index last, Index given) {
  bool control = false;
  for (; !barriers_.empty() && barriers_.front().index <= last; barriers_.pop_front()) {
    control |= barriers_.front().kind == EntryKind::kControl && barriers_.front().index > given;
  }
  if (control && (state_ == State::kAhead || state_ == State::kKeeping)) Drop();
}

bool Ahead::MayBegin(const Core& core) const {
  if (!wanted_ || core.role() != Role::kLeader) return false;
  if (core.MembersChanging() || world_.machine->members_fixed()) return false;
  if (core.TermAt(core.commit()) != core.term()) return false;
  return std::ranges::none_of(barriers_, [&](const Barrier& one) {
    return one.kind == EntryKind::kControl && one.index > core.commit();
  });
}

void Ahead::Look(const Core& core) {
  if (std::exchange(committed_, core.commit()) != core.commit()) silent_ticks_ = 0;
  if (looks_until_retry_ > 0 && --looks_until_retry_ > 0) return;
  if (state_ == State::kAhead) {
    const bool ends = !wanted_ || renewing_ticks_ > 0 || core.role() != Role::kLeader;
    if (ends && core.commit() >= told_) Drop();
  } else if (state_ == State::kNone) {
    if (told_ && core.commit() >= told_) {
      Drop();
    } else if (!told_ && MayBegin(core)) {
      Keep();
    }
  }
}

void Ahead::Keep() {
  state_ = State::kKeeping;
  world_.pump->Post([this] {
    const Status kept = world_.machine->KeepBase();
    world_.post([this, kept] {
      if (state_ == State::kKeeping) Finished(kept.ok() ? State::kAhead : State::kNone, kept);
    });
  });
}

// All that the state machine was given is committed.
void Ahead::Drop() {
  state_ = State::kDropping;
  world_.pump->Post([this] {
    const Status dropped = world_.machine->DropBase();
    world_.post([this, dropped] {
      if (dropped.ok()) {
        told_ = Index();
        renewing_ticks_ = 0;
      }
      // Nothing is at stake, whatever is left of it.
      Finished(dropped.ok() ? State::kNone : State::kAhead, dropped);
    });
  });
}

void Ahead::Finished(State after, const Status& status) {
  state_ = after;
  if (status.ok()) return;
  if (!MayPass(status)) {
    world_.on_fatal(status);
    return;
  }
  looks_until_retry_ = kRetryLooks;
  world_.logger->warn("group {}: cannot apply entries ahead of the quorum yet: {}",
                      world_.group.value(), MessageOf(status));
}

// Whether it would overwrite what was answered, and from where on.
bool Ahead::AtStake(const Core& core, const Message& message, Index& first) const {
  if (message.term < core.term() || told_ <= core.commit()) return false;
  if (const auto* append = std::get_if<AppendRequest>(&message.body)) {
    first = FirstOverwritten(core, *append);
    return first && first <= told_;
  }
  if (const auto* snapshot = std::get_if<SnapshotRequest>(&message.body)) {
    // Some of it may be in the snapshot, which nobody here can tell.
    first = core.commit().Next();
    const SnapshotMark& mark = snapshot->mark;
    return mark.index > core.commit() && core.TermAt(mark.index) != mark.term;
  }
  return false;
}

std::optional<Message> Ahead::Trim(const Core& core, Message& message) {
  Index first;
  if (!AtStake(core, message, first)) return std::nullopt;
  if (state_ != State::kFallingBack) FallBack(first);
  // The sender is known to lead, and gets no answer that would have it try again at once.
  std::optional<Message> later;
  if (std::holds_alternative<SnapshotRequest>(message.body)) later = std::move(message);
  message.body = Heartbeat{};
  return later;
}

IndexRange Ahead::Unsettled(const Core& core) const {
  if (told_ <= core.commit()) return {};
  return {core.commit().Next(), std::min(told_, core.last_index()).Next()};
}

void Ahead::FallBack(Index first) {
  CHECK(state_ == State::kNone || state_ == State::kAhead);
  const State before = std::exchange(state_, State::kFallingBack);
  world_.logger->error(
      "group {}: the new leader does not have entries {} to {}, which this node had acknowledged "
      "to clients",
      world_.group.value(), first.value(), told_.value());
  world_.pump->Post([this, first, last = told_, before] {
    Status status = Planted(Plant::kLostUnsaved) ? absl::OkStatus() : SaveFrom(first, last);
    if (status.ok() && !Planted(Plant::kStateNotBroughtBack)) status = world_.machine->FallBack();
    world_.post([this, first, before, status] {
      if (status.ok()) told_ = first.Previous();  // what comes before may be lost as well
      Finished(status.ok() ? State::kNone : before, status);
      if (status.ok()) world_.on_fallen_back();
    });
  });
}

Status Ahead::SaveFrom(Index first, Index last) const {
  for (IndexRange rest{first, last.Next()}; !rest.empty();) {
    ASSIGN_OR_RETURN(const std::vector<Entry> page, ReadPage(world_.log, world_.group, rest));
    rest.first = page.back().index.Next();
    RETURN_IF_ERROR(world_.save(page));
  }
  return absl::OkStatus();
}

StatusOr<std::vector<Entry>> ReadPage(Log* log, GroupId group, IndexRange range,
                                      std::size_t bytes_max) {
  std::vector<Entry> page;
  std::size_t bytes = 0;
  while (!range.empty()) {
    ASSIGN_OR_RETURN(std::vector<Entry> some, log->Read(group, range, kReadBytes));
    CHECK(!some.empty());
    range.first = some.back().index.Next();
    for (Entry& entry : some) {
      bytes += sizeof(Entry) + entry.payload.size();
      page.push_back(std::move(entry));
      if (bytes >= bytes_max) return page;
    }
  }
  return page;
}

}  // namespace flotilla::raft
