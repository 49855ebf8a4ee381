// The parts of a branching command (kv/format/command.h), as plain data.
//
// A predicate is a list of comparisons, and passes if all of them hold. It has two branches, and
// every operation, read and nested predicate belongs to one branch or to the root. All comparisons
// and reads see the state before the command.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>
#include <vector>

namespace flotilla::kv {

inline constexpr std::size_t kPredicatesMax = 2048;
// A result has one bit for each of the first. More than these need cluster version 16.
inline constexpr std::size_t kReportedPredicatesMax = 32;
// The comparisons of one command may examine this many bytes. Each key that exists counts with
// kComparedKeyBytes, and with its value if that is compared.
inline constexpr std::size_t kComparedBytesMax = 16 << 20;
inline constexpr std::size_t kComparedKeyBytes = 8 << 10;
// The total size of the values that one command returns.
inline constexpr std::size_t kBranchReadBytesMax = 64 << 10;

class Branch {
 public:
  // The root, which is always taken.
  constexpr Branch() = default;
  constexpr explicit Branch(std::uint16_t code) : code_(code) {}
  constexpr Branch(std::size_t predicate, bool passed)
      : code_(static_cast<std::uint16_t>(2 * predicate + (passed ? 1 : 2))) {}

  constexpr std::uint16_t code() const { return code_; }
  // Whether it is the root, or belongs to one of the first `count` predicates.
  constexpr bool IsWithin(std::size_t count) const { return code_ <= 2 * count; }
  bool operator==(const Branch&) const = default;

 private:
  std::uint16_t code_ = 0;
};

// One user key, or a range of them.
struct KeySpan {
  std::string_view key = {};
  bool is_range = false;
  // Exclusive. Empty means the end of the keyspace.
  std::string_view end = {};
};

// It must hold for every key of its span that exists, or for a missing key if none does. A missing
// key has zero in all numeric fields, and fails every comparison of its value.
struct Comparison {
  // kCreated, kPuts and kLease come from KeyMetadata, so they need a keyspace with revisions.
  enum class Field : std::uint8_t { kValue = 1, kVersion, kCreated, kPuts, kLease };
  static constexpr std::uint8_t kLess = 1;
  static constexpr std::uint8_t kEqual = 2;
  static constexpr std::uint8_t kGreater = 4;

  KeySpan keys = {};
  Field field = Field::kVersion;
  // The orders of the field against the operand under which it holds.
  std::uint8_t orders = kEqual;
  // The operand: `value` for kValue, and otherwise `number`.
  std::int64_t number = 0;
  std::string_view value = {};
};

struct Predicate {
  // The root, or a branch of an earlier predicate.
  Branch branch = {};
  std::vector<Comparison> comparisons = {};
};

struct BranchRead {
  Branch branch = {};
  std::string_view key = {};
};

}  // namespace flotilla::kv
