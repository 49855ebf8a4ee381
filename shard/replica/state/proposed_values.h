// ProposedValues: what the commits that are under way in a group are about to write.
//
// Whoever locks such a key before they are applied sees it here. It holds only for keys of which
// the last entry that writes them is known: Forget() those that something else is about to write.
//
// A commit that is refused takes those along that have read it here. They are not to be believed
// either, or one refusal would be handed on for as long as somebody waits.
//
// Not shared between threads.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/types.h"
#include "raft/core/types.h"
#include "shard/locking/last_of.h"

namespace flotilla {

class ProposedValues {
 public:
  struct Value {
    std::string value;
    Timestamp version;
    raft::Index index;  // of the entry
  };

  // Keys are encoded. Indexes do not fall, but for Clear().
  void Note(std::string_view key, Value value) {
    order_.emplace_back(value.index, key);
    values_.insert_or_assign(std::string(key), std::move(value));
  }
  void Forget(std::string_view key) {
    if (const auto found = values_.find(key); found != values_.end()) values_.erase(found);
  }
  // Null: there is none, or it is applied.
  const Value* Find(std::string_view key, raft::Index applied) const {
    const auto found = values_.find(key);
    return found == values_.end() || found->second.index <= applied ? nullptr : &found->second;
  }
  // What is applied is to be read where all the rest is.
  void Drop(raft::Index applied) {
    for (; !order_.empty() && order_.front().first <= applied; order_.pop_front()) {
      const auto found = values_.find(order_.front().second);
      if (found != values_.end() && found->second.index <= applied) values_.erase(found);
    }
  }
  void Clear() {
    values_.clear();
    order_.clear();
  }
  bool empty() const { return values_.empty(); }

  // Commits at these timestamps were refused.
  void Refuse(const std::vector<Timestamp>& versions) {
    if (versions.empty()) return;
    Clear();
    for (const Timestamp version : versions) refused_.Add(version);
  }
  // Whoever has found the key with this version has found what there is, or surely will be, as far
  // as anybody knows. `applied`: up to when.
  bool IsGood(std::string_view key, Timestamp version, Timestamp applied) const {
    if (version <= applied) return !refused_.Contains(version);
    const auto found = values_.find(key);
    return found != values_.end() && found->second.version == version;
  }

 private:
  std::map<std::string, Value, std::less<>> values_;
  std::deque<std::pair<raft::Index, std::string>> order_;
  LastOf<Timestamp> refused_{1'000};
};

}  // namespace flotilla
