#include "shard/local/shard_probe.h"

#include <spdlog/fmt/fmt.h>

#include <memory>
#include <utility>
#include <vector>

namespace flotilla {

Task<Status> ProbeShardsToReplace(const LocalClient* client, std::string name) {
  const std::shared_ptr<const DirectoryImage> image = client->image();
  const KeyspaceDescriptor* const keyspace = image->FindKeyspace(name);
  if (keyspace == nullptr || keyspace->restoring) co_return absl::OkStatus();
  std::vector<GroupId> groups;
  std::vector<GatewayCall> reads;
  for (const auto& [group, shard] : image->shards()) {
    if (shard.keyspace != keyspace->id) continue;
    groups.push_back(group);
    reads.emplace_back(TxnRecordCall{.anchor = shard.start, .txn = kv::TxnId(1)});
  }
  const auto answers =
      co_await client->CallAll(std::move(reads), client->Now() + std::chrono::seconds(5));
  for (std::size_t i = 0; i < answers.size(); ++i) {
    if (answers[i].status.ok()) continue;
    co_return Annotate(
        answers[i].status,
        fmt::format("keyspace {} was not replaced, because its shard {} did not serve a read", name,
                    groups[i].value()));
  }
  co_return absl::OkStatus();
}

}  // namespace flotilla
