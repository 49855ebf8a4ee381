#include "cmd/kvctl/cluster/delete_all.h"

#include <utility>

namespace flotilla::kvctl {

StatusOr<std::uint64_t> DeleteAll(client::Client& client, const std::string& from,
                                  const std::string& to, const client::WriteOptions& options) {
  const auto whole = client.DeleteRange(from, to, options);
  if (whole.ok()) return whole->deleted;
  if (ReasonOf(whole.status()) != Reason::kBatchTooLarge) return whole.status();
  std::uint64_t deleted = 0;
  std::string token;
  for (std::uint32_t page_size = 10'000;;) {
    ASSIGN_OR_RETURN(
        client::ScanPage page,
        client.GetPage({.start = from, .end = to, .keys_only = true, .page_size = page_size},
                       token));
    // A page may come empty and yet not be the last: where a shard ends, for instance.
    if (!page.rows.empty()) {
      const auto part = client.DeleteRange(page.rows.front().key,
                                           page.rows.back().key + std::string(1, '\0'), options);
      if (ReasonOf(part.status()) == Reason::kBatchTooLarge && page_size > 1) {
        page_size /= 10;  // there are more by now
        continue;
      }
      if (!part.ok()) return part.status();
      deleted += part->deleted;
    }
    token = std::move(page.continuation_token);
    if (token.empty()) return deleted;
  }
}

}  // namespace flotilla::kvctl
