// A page of a scan exceeds the limit of bytes only if it has a single row.

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <tuple>
#include <vector>

#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

// Hashed, reverse.
using PageLimit = testing::TestWithParam<std::tuple<bool, bool>>;

TEST_P(PageLimit, HoldsForRowsOfMixedSizes) {
  const auto [hashed, reverse] = GetParam();
  const KeyspaceId keyspace = hashed ? kHashed : kDefaultKeyspace;
  Machine machine;
  std::vector<std::string> keys;
  for (const int kib : {1500, 1500, 1500, 1, 3500, 1, 1, 2900, 2900}) {
    keys.push_back(Key(static_cast<int>(keys.size())));
    const std::string value(static_cast<std::size_t>(kib) << 10, 'v');
    machine.Write(kParent, {CommandView{.keyspace = keyspace, .ops = {Put(keys.back(), value)}}});
  }
  if (reverse) std::reverse(keys.begin(), keys.end());
  std::vector<std::string> seen;
  ScanRequest request{.keyspace = keyspace, .reverse = reverse};
  for (bool more = true; more && seen.size() <= keys.size();) {
    const StatusOr<ScanPage> page = machine.store().Scan(request);
    ASSERT_TRUE(page.ok()) << page.status();
    ASSERT_FALSE(page->rows.empty());
    std::size_t bytes = 0;
    for (const ScanRow& row : page->rows) {
      seen.push_back(row.key);
      bytes += row.key.size() + row.value.size();
    }
    EXPECT_TRUE(page->rows.size() == 1 || bytes <= kScanBytesMax) << bytes;
    more = page->more;
    (reverse ? request.end : request.start) = page->resume_key;
  }
  EXPECT_EQ(seen, keys);
}

INSTANTIATE_TEST_SUITE_P(Scan, PageLimit, testing::Combine(testing::Bool(), testing::Bool()));

}  // namespace
}  // namespace flotilla::kv
