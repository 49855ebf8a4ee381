#include "kv/format/branch_codec.h"

#include <algorithm>

#include "kv/format/read_all.h"

namespace flotilla::kv {
namespace {

constexpr std::uint8_t kComparesRange = 8;

void AppendComparison(std::string& out, const Comparison& comparison) {
  const KeySpan& keys = comparison.keys;
  out.push_back(static_cast<char>(comparison.field));
  out.push_back(static_cast<char>(comparison.orders | (keys.is_range ? kComparesRange : 0)));
  AppendPrefixed(out, keys.key);
  if (keys.is_range) AppendPrefixed(out, keys.end);
  if (comparison.field == Comparison::Field::kValue) {
    AppendPrefixed(out, comparison.value);
  } else {
    AppendFixed64(out, static_cast<std::uint64_t>(comparison.number));
  }
}

bool ReadComparison(Reader& reader, Comparison& comparison) {
  using enum Comparison::Field;
  KeySpan& keys = comparison.keys;
  std::uint8_t field = 0;
  std::uint8_t flags = 0;
  if (!reader.Byte(field) || !reader.Byte(flags) || !reader.Prefixed(keys.key)) return false;
  if (field < static_cast<std::uint8_t>(kValue) || field > static_cast<std::uint8_t>(kLease) ||
      flags >= 2 * kComparesRange) {
    return false;
  }
  comparison.field = static_cast<Comparison::Field>(field);
  comparison.orders = flags % kComparesRange;
  keys.is_range = flags >= kComparesRange;
  if (keys.is_range && !reader.Prefixed(keys.end)) return false;
  if (comparison.field == kValue) return reader.Prefixed(comparison.value);
  std::uint64_t number = 0;
  if (!reader.Fixed64(number)) return false;
  comparison.number = static_cast<std::int64_t>(number);
  return true;
}

bool ReadBranch(Reader& reader, Branch& branch) {
  std::uint64_t code = 0;
  if (!reader.Varint(code) || code > 2 * kPredicatesMax) return false;
  branch = Branch(static_cast<std::uint16_t>(code));
  return true;
}

bool ReadPredicate(Reader& reader, Predicate& predicate) {
  return ReadBranch(reader, predicate.branch) &&
         ReadAll(reader, predicate.comparisons, ReadComparison);
}

bool ReadBranchRead(Reader& reader, BranchRead& read) {
  return ReadBranch(reader, read.branch) && reader.Prefixed(read.key);
}

}  // namespace

void AppendBranches(std::string& out, const CommandView& command) {
  const auto append = [&out](Branch branch) { AppendVarint(out, branch.code()); };
  AppendVarint(out, command.predicates.size());
  for (const Predicate& predicate : command.predicates) {
    append(predicate.branch);
    AppendVarint(out, predicate.comparisons.size());
    for (const Comparison& comparison : predicate.comparisons) AppendComparison(out, comparison);
  }
  for (const WriteOp& op : command.ops) append(op.branch);
  AppendVarint(out, command.reads.size());
  for (const BranchRead& read : command.reads) {
    append(read.branch);
    AppendPrefixed(out, read.key);
  }
}

bool ReadBranches(Reader& reader, CommandView& command) {
  if (!ReadAll(reader, command.predicates, ReadPredicate)) return false;
  for (WriteOp& op : command.ops) {
    if (!ReadBranch(reader, op.branch)) return false;
  }
  return ReadAll(reader, command.reads, ReadBranchRead) && command.branches() &&
         BranchesAreWellFormed(command);
}

bool BranchesAreWellFormed(const CommandView& command) {
  const std::size_t count = command.predicates.size();
  if (count > kPredicatesMax || (count == 0 && !command.reads.empty())) return false;
  for (std::size_t i = 0; i < count; ++i) {
    if (!command.predicates[i].branch.IsWithin(i)) return false;
  }
  const auto has_branch = [count](const auto& one) { return one.branch.IsWithin(count); };
  return std::ranges::all_of(command.ops, has_branch) &&
         std::ranges::all_of(command.reads, has_branch);
}

}  // namespace flotilla::kv
