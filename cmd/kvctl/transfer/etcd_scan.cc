#include "cmd/kvctl/transfer/etcd_scan.h"

#include <algorithm>
#include <string>

#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

// etcd limits a page only by its number of keys, so that follows the sizes in the last page.
constexpr std::int64_t kEtcdPageKeysMin = 8;
constexpr std::int64_t kEtcdPageKeysMax = 1'000;
constexpr std::int64_t kEtcdPageBytes = 8 << 20;
constexpr std::int64_t kEtcdRangePagesMax = 16;

std::int64_t NextPageLimit(const etcdserverpb::RangeResponse& page, std::int64_t limit) {
  if (page.kvs().empty()) return limit;
  const auto bytes = static_cast<std::int64_t>(page.ByteSizeLong());
  return std::clamp(kEtcdPageBytes * page.kvs_size() / bytes, kEtcdPageKeysMin,
                    std::min(4 * limit, kEtcdPageKeysMax));
}

}  // namespace

// etcd counts all keys of a range for each page, so paging through one range takes quadratic time.
// The range therefore ends with a prefix, which grows while it has many pages left, and shrinks
// when it is exhausted.
Status ScanEtcd(EtcdSource& source, std::int64_t revision,
                const std::function<Status(mvccpb::KeyValue&)>& visit) {
  etcdserverpb::RangeRequest request;
  request.set_key(kEtcdUnbounded);
  request.set_revision(revision);
  request.set_limit(kEtcdPageKeysMin);
  std::string prefix;
  std::size_t shrink_by = 1;
  for (;;) {
    const std::string end = PrefixEnd(prefix);
    request.set_range_end(end.empty() ? kEtcdUnbounded : end);
    ASSIGN_OR_RETURN(etcdserverpb::RangeResponse page, source.Range(request));
    request.set_limit(NextPageLimit(page, request.limit()));
    const bool more = page.more() && !page.kvs().empty();
    if (more) {
      const std::string& last = page.kvs().rbegin()->key();
      request.set_key(last + '\0');
      shrink_by = 1;
      if (page.count() > kEtcdRangePagesMax * request.limit()) {
        prefix.assign(last.begin(), std::ranges::mismatch(last, page.kvs(0).key()).in1);
      }
    } else {
      request.set_key(end);
      shrink_by = page.kvs().empty() ? 2 * shrink_by : 1;
      while (!prefix.empty() && PrefixEnd(prefix) == end) {
        prefix.resize(prefix.size() - std::min(shrink_by, prefix.size()));
      }
    }
    for (mvccpb::KeyValue& pair : *page.mutable_kvs()) RETURN_IF_ERROR(visit(pair));
    if (!more && end.empty()) return absl::OkStatus();
  }
}

}  // namespace flotilla::kvctl
