// A long end of a log is kept in several files, each of which begins where another one ends; here
// they are one again. Pure.
//
// Place in the picture: part of shard/lost_writes/lost_writes.h.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "shard/lost_writes/lost_suffix.h"

namespace flotilla {

// What each file has, by name.
using LostFiles = std::map<std::string, LostSuffix, std::less<>>;

// As if each were in one file, by the name of its first.
std::vector<LostSuffix> WholeSuffixes(const LostFiles& files);
// The one that has all of this already.
std::optional<LostSuffix> WholeWith(const LostFiles& files, const LostSuffix& part);
// The file of that name and what goes on from there, in order; none: there is none.
std::vector<LostSuffix> PartsFrom(const LostFiles& files, std::string_view name);

}  // namespace flotilla
