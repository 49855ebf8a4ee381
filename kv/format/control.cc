#include "kv/format/control.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "base/planted.h"
#include "kv/format/key_codec.h"

namespace flotilla::kv {
namespace {

constexpr std::uint8_t kControlVersion = 0x81;

enum class ControlKind : std::uint8_t {
  kSetRange = 1,
  kSplit = 2,
  kFreeze = 3,
  kUnfreeze = 4,
  kAbsorb = 5,
  kClose = 6,
  kCapture = 7,
  kForceRange = 8,
  kSeal = 9,
  kReopen = 10,
};

// Appends kind, epoch and fields.
class ControlEncoder {
 public:
  ControlEncoder(std::string& out, Epoch epoch) : out_(out), epoch_(epoch) {}

  void operator()(const SetRange& change) {
    Head(ControlKind::kSetRange);
    AppendPrefixed(out_, change.start);
    AppendPrefixed(out_, change.end);
  }
  void operator()(const Split& change) {
    Head(ControlKind::kSplit);
    AppendVarint(out_, change.child.value());
    AppendPrefixed(out_, change.split_key);
  }
  void operator()(const Freeze&) { Head(ControlKind::kFreeze); }
  void operator()(const Unfreeze&) { Head(ControlKind::kUnfreeze); }
  void operator()(const Close& change) {
    if (change.job == 0) return Head(ControlKind::kClose);
    Head(ControlKind::kSeal);
    AppendVarint(out_, change.job);
  }
  void operator()(const Reopen& change) {
    Head(ControlKind::kReopen);
    AppendVarint(out_, change.job);
  }
  void operator()(const Capture& change) {
    Head(ControlKind::kCapture);
    AppendFixed64(out_, change.id.value());
  }
  void operator()(const ForceRange& change) {
    Head(ControlKind::kForceRange);
    AppendPrefixed(out_, change.start);
    AppendPrefixed(out_, change.end);
  }
  void operator()(const Absorb& change) {
    Head(ControlKind::kAbsorb);
    AppendVarint(out_, change.right.value());
    AppendPrefixed(out_, EncodeShardRange(change.held));
    AppendVarint(out_, change.frozen_at.value());
  }

 private:
  void Head(ControlKind kind) {
    out_.push_back(static_cast<char>(kind));
    AppendVarint(out_, epoch_.value());
  }

  std::string& out_;
  const Epoch epoch_;
};

bool ReadChange(Reader& reader, std::uint8_t kind, ControlCommand& command) {
  std::string_view first;
  std::string_view second;
  switch (static_cast<ControlKind>(kind)) {
    case ControlKind::kSetRange:
      if (!reader.Prefixed(first) || !reader.Prefixed(second)) return false;
      command.change = SetRange{.start = std::string(first), .end = std::string(second)};
      return true;
    case ControlKind::kForceRange:
      if (!reader.Prefixed(first) || !reader.Prefixed(second)) return false;
      command.change = ForceRange{.start = std::string(first), .end = std::string(second)};
      return true;
    case ControlKind::kSplit: {
      std::uint64_t child = 0;
      if (!reader.Varint(child) || !reader.Prefixed(first)) return false;
      command.change = Split{.child = GroupId(child), .split_key = std::string(first)};
      return true;
    }
    case ControlKind::kFreeze:
      command.change = Freeze{};
      return true;
    case ControlKind::kUnfreeze:
      command.change = Unfreeze{};
      return true;
    case ControlKind::kClose:
      command.change = Close{};
      return true;
    case ControlKind::kSeal: {
      Close& close = command.change.emplace<Close>(Close{});
      return reader.Varint(close.job) && close.job != 0;
    }
    case ControlKind::kReopen:
      return reader.Varint(command.change.emplace<Reopen>(Reopen{}).job);
    case ControlKind::kCapture: {
      std::uint64_t id = 0;
      if (!reader.Fixed64(id)) return false;
      command.change = Capture{.id = CaptureId(id)};
      return true;
    }
    case ControlKind::kAbsorb: {
      std::uint64_t right = 0;
      std::uint64_t index = 0;
      Absorb absorb;
      if (!reader.Varint(right) || !reader.Prefixed(first) || !reader.Varint(index) ||
          !DecodeShardRange(first, absorb.held)) {
        return false;
      }
      absorb.right = GroupId(right);
      absorb.frozen_at = raft::Index(index);
      command.change = std::move(absorb);
      return true;
    }
  }
  return false;
}

bool IsRange(std::string_view start, std::string_view end) {
  return (end.empty() || start < end) && IsBoundary(start) && IsBoundary(end);
}

// Changes the range, but for the epoch; says why not.
class Evaluation {
 public:
  Evaluation(GroupId group, const GroupState& state, ShardRange& range)
      : group_(group), state_(state), range_(range) {}

  ControlOutcome operator()(const SetRange& change) {
    if (range_.frozen) return ControlOutcome::kFrozen;
    if (!IsRange(change.start, change.end)) return ControlOutcome::kUnfit;
    range_.start = change.start;
    range_.end = change.end;
    return ControlOutcome::kApplied;
  }
  ControlOutcome operator()(const Split& change) {
    if (range_.frozen) return ControlOutcome::kFrozen;
    const bool inside = change.split_key > range_.start && range_.Contains(change.split_key);
    if (!inside || !IsBoundary(change.split_key) || !change.child || change.child == group_) {
      return ControlOutcome::kUnfit;
    }
    if (!state_.simple_configuration && !Planted(Plant::kSplitAmidChange)) {
      return ControlOutcome::kMembersChanging;
    }
    range_.end = change.split_key;
    return ControlOutcome::kApplied;
  }
  ControlOutcome operator()(const Freeze&) {
    if (range_.frozen) return ControlOutcome::kFrozen;
    range_.frozen = true;
    return ControlOutcome::kApplied;
  }
  ControlOutcome operator()(const Unfreeze&) {
    if (!range_.frozen) return ControlOutcome::kNotFrozen;
    range_.frozen = false;
    return ControlOutcome::kApplied;
  }
  ControlOutcome operator()(const Close& change) {
    if (range_.frozen) return ControlOutcome::kFrozen;
    if (change.job != 0 && change.job < range_.job) return ControlOutcome::kUnfit;
    if (range_.closed && change.job <= range_.job) {
      return state_.transactions ? ControlOutcome::kInUse : ControlOutcome::kIdle;
    }
    range_.closed = true;
    range_.job = std::max(range_.job, change.job);
    return ControlOutcome::kApplied;
  }
  ControlOutcome operator()(const Reopen& change) {
    if (range_.frozen) return ControlOutcome::kFrozen;
    if (change.job < range_.job) return ControlOutcome::kUnfit;
    if (!range_.closed && change.job == range_.job) return ControlOutcome::kIdle;
    range_.closed = false;
    range_.job = change.job;
    return ControlOutcome::kApplied;
  }
  ControlOutcome operator()(const Capture&) { return ControlOutcome::kApplied; }
  ControlOutcome operator()(const ForceRange& change) {
    if (!IsRange(change.start, change.end)) return ControlOutcome::kUnfit;
    range_.start = change.start;
    range_.end = change.end;
    range_.frozen = range_.closed = false;
    return ControlOutcome::kApplied;
  }
  ControlOutcome operator()(const Absorb& change) {
    if (range_.frozen) return ControlOutcome::kFrozen;
    const ShardRange& held = change.held;
    const bool neighbour = !range_.end.empty() && held.start == range_.end &&
                           (held.end.empty() || held.start < held.end);
    if (!neighbour || !held.frozen || !change.right || change.right == group_) {
      return ControlOutcome::kUnfit;
    }
    if (!state_.simple_configuration) return ControlOutcome::kMembersChanging;
    range_.end = held.end;
    range_.closed &= held.closed;
    range_.job = std::max(range_.job, held.job);
    range_.epoch = std::max(range_.epoch, held.epoch);
    return ControlOutcome::kApplied;
  }

 private:
  const GroupId group_;
  const GroupState state_;
  ShardRange& range_;
};

}  // namespace

std::string EncodeControl(const ControlCommand& command) {
  std::string out(1, static_cast<char>(kControlVersion));
  std::visit(ControlEncoder(out, command.expected_epoch), command.change);
  return out;
}

StatusOr<ControlCommand> DecodeControl(std::string_view bytes) {
  Reader reader(bytes);
  std::uint8_t version = 0;
  std::uint8_t kind = 0;
  std::uint64_t epoch = 0;
  ControlCommand command;
  if (!reader.Byte(version) || version != kControlVersion || !reader.Byte(kind) ||
      !reader.Varint(epoch) || !ReadChange(reader, kind, command) || !reader.empty()) {
    return Error(Reason::kDataDamaged,
                 "a log entry is not a control command in a supported format");
  }
  command.expected_epoch = Epoch(epoch);
  return command;
}

ControlResult Evaluate(const ControlCommand& command, GroupId group, const ShardRange& range,
                       const GroupState& state) {
  if (std::holds_alternative<Capture>(command.change)) return {.range = range, .index = {}};
  ControlResult result{.outcome = ControlOutcome::kEpochDiffers, .range = range, .index = {}};
  const bool forced = std::holds_alternative<ForceRange>(command.change);
  if (command.expected_epoch != range.epoch && !forced && !Planted(Plant::kEpochUnchecked)) {
    return result;
  }
  result.outcome = std::visit(Evaluation(group, state, result.range), command.change);
  if (result.outcome != ControlOutcome::kApplied) return result;
  if (forced) result.range.epoch = std::max(result.range.epoch, command.expected_epoch);
  result.range.epoch = result.range.epoch.Next();
  return result;
}

ShardRange ChildRange(const Split& split, const ShardRange& before) {
  ShardRange range = before;
  range.start = split.split_key;
  range.epoch = before.epoch.Next();
  return range;
}

}  // namespace flotilla::kv
