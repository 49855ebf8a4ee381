#include "shard/lost_writes/lost_writes_parts.h"

#include <set>

namespace flotilla {
namespace {

raft::Index EndOf(const LostSuffix& suffix) { return suffix.first + suffix.entries; }

// What follows on it; null: nothing does.
const LostSuffix* NextOf(const LostFiles& files, const LostSuffix& suffix) {
  if (suffix.damaged) return nullptr;
  LostSuffix wanted = suffix;
  wanted.first = EndOf(suffix);
  const auto next = files.find(NameOf(wanted));
  return next == files.end() || next->second.damaged ? nullptr : &next->second;
}

}  // namespace

std::vector<LostSuffix> WholeSuffixes(const LostFiles& files) {
  std::set<std::string> later_parts;
  for (const auto& [name, suffix] : files) {
    if (const LostSuffix* const next = NextOf(files, suffix)) later_parts.insert(NameOf(*next));
  }
  std::vector<LostSuffix> all;
  for (const auto& [name, first] : files) {
    if (later_parts.contains(name)) continue;
    LostSuffix& whole = all.emplace_back(first);
    while (const LostSuffix* const next = NextOf(files, whole)) {
      whole.entries += next->entries;
      whole.writes += next->writes;
      whole.bytes += next->bytes;
      if (!whole.oldest) whole.oldest = next->oldest;
      if (next->newest) whole.newest = next->newest;
    }
  }
  return all;
}

// Where two logs have an entry of one leader, they are the same up to there.
std::optional<LostSuffix> WholeWith(const LostFiles& files, const LostSuffix& part) {
  for (const LostSuffix& whole : WholeSuffixes(files)) {
    const bool same = whole.group == part.group && whole.term == part.term && !whole.damaged;
    if (same && whole.first <= part.first && EndOf(part) <= EndOf(whole)) return whole;
  }
  return std::nullopt;
}

std::vector<LostSuffix> PartsFrom(const LostFiles& files, std::string_view name) {
  std::vector<LostSuffix> parts;
  const auto first = files.find(name);
  const LostSuffix* part = first == files.end() ? nullptr : &first->second;
  for (; part != nullptr; part = NextOf(files, *part)) parts.push_back(*part);
  return parts;
}

}  // namespace flotilla
