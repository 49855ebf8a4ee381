#include "kv/mvcc/page_overlay.h"

#include <algorithm>
#include <map>
#include <utility>

#include "kv/mvcc/page_builder.h"
#include "kv/types/limits.h"

namespace flotilla::kv {
namespace {

std::size_t RowsThatFit(const ScanRequest& request, const ScanPage& page) {
  const std::size_t limit = LimitOf(request);
  std::size_t bytes = 0;
  for (std::size_t i = 0; i < page.rows.size(); ++i) {
    bytes += page.rows[i].key.size() + page.rows[i].value.size() + kRowOverheadBytes;
    if (i >= limit || (i > 0 && bytes > kScanBytesMax)) return i;
  }
  return page.rows.size();
}

}  // namespace

PageSpan SpanOf(const ScanRequest& request, const ScanPage& page) {
  PageSpan span{.start = request.start, .end = request.end};
  if (page.more) (request.reverse ? span.start : span.end) = page.resume_key;
  return span;
}

void LimitPage(const ScanRequest& request, ScanPage& page) {
  const std::size_t limit = RowsThatFit(request, page);
  if (page.rows.size() <= limit) return;
  page.more = true;
  page.resume_key = page.rows[request.reverse ? limit - 1 : limit].key;
  page.rows.resize(limit);
}

void Overlay(const ScanRequest& request, std::vector<RowChange> changes, ScanPage& page) {
  if (changes.empty()) return;
  std::map<std::string, ScanRow> rows;
  for (ScanRow& row : page.rows) rows.emplace(row.key, std::move(row));
  for (RowChange& change : changes) {
    if (!change.value) {
      rows.erase(change.key);
      continue;
    }
    ScanRow& row = rows[change.key];
    row = {.key = change.key};
    if (!request.keys_only) row.value = *std::move(change.value);
  }
  page.rows.clear();
  for (auto& [key, row] : rows) page.rows.push_back(std::move(row));
  if (request.reverse) std::reverse(page.rows.begin(), page.rows.end());
  LimitPage(request, page);
}

}  // namespace flotilla::kv
