// PageAssembler: joins the pages of consecutive spans of keys into one page of about a given size.
//
// A timestamp cannot be divided. If the first one exceeds that size, its parts are shared as they
// arrive, so that a node holds it once however many tasks are reading it.
//
// One task at a time.
#pragma once

#include <cstddef>
#include <memory>
#include <vector>

#include "kv/types/changes.h"
#include "node/feed/shared_changes.h"

namespace flotilla {

class PageAssembler {
 public:
  PageAssembler(const SharedChanges* shared, Timestamp as_of, std::size_t page_bytes)
      : shared_(shared), page_bytes_(page_bytes), own_{.through = as_of} {}

  // `part` was read as of through(), and is sorted.
  void Add(kv::ChangesPage part);
  // The page ends here or earlier.
  Timestamp through() const { return own_.through; }
  std::size_t bytes() const { return own_bytes_ + large_bytes_; }
  SharedPage Finish() &&;

 private:
  const SharedChanges* const shared_;
  const std::size_t page_bytes_;
  kv::ChangesPage own_;
  std::size_t own_bytes_ = 0;
  // The changes at through(), if they exceed the page. `own_` then has none.
  std::vector<std::shared_ptr<const kv::Change>> large_;
  std::size_t large_bytes_ = 0;
};

}  // namespace flotilla
