#include "server/console/key_browser.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <vector>

#include "absl/strings/escaping.h"
#include "kv/types/limits.h"
#include "server/console/requests.h"
#include "server/v1/codec/decode_parts.h"
#include "server/v1/codec/scan_token.h"
#include "shard/api/leases.h"
#include "shard/api/one_answer.h"

namespace flotilla::console {
namespace {

constexpr std::uint32_t kKeysPerPage = 100;
constexpr std::uint32_t kVersionsPerPage = 20;
constexpr std::size_t kPreviewBytes = 256;
constexpr std::size_t kShownValueBytes = 16 << 10;
// A scan ends with its shard, so one page may need several.
constexpr int kScansPerPageMax = 64;

StatusOr<std::string> KeyArgument(const HttpServer::Request& request, const char* name) {
  const std::string hex = TextArgument(request, name);
  std::string key(hex.size() / 2, '\0');
  if (hex.size() % 2 != 0 || hex.find_first_not_of("0123456789abcdefABCDEF") != std::string::npos) {
    return Error(Reason::kBadRequest, fmt::format("{} must be hexadecimal bytes", name));
  }
  // The bound after the longest key is one byte longer.
  if (key.size() > kv::kKeyBytesMax + 1)
    return Error(Reason::kKeyTooLarge,
                 fmt::format("{} is longer than {} bytes", name, kv::kKeyBytesMax));
  for (std::size_t i = 0; i < key.size(); ++i)
    key[i] = static_cast<char>(std::stoi(hex.substr(2 * i, 2), nullptr, 16));
  return key;
}

void AddValue(const std::string& value, std::size_t shown, nlohmann::json& out) {
  out["value"] = absl::Base64Escape(value.substr(0, shown));
  out["value_bytes"] = value.size();
}

const char* KindName(kv::VersionKind kind) {
  if (kind == kv::VersionKind::kPut) return "put";
  return kind == kv::VersionKind::kExpired ? "expired" : "deleted";
}

}  // namespace

bool IsBrowsable(const KeyspaceDescriptor& keyspace) {
  return keyspace.name != kLeaseKeyspaceName && !keyspace.dropping && !keyspace.restoring;
}

StatusOr<kv::KeyspaceId> KeyBrowser::FindKeyspace(const std::string& name) const {
  RETURN_IF_ERROR(permit_.CheckCurrent());
  RETURN_IF_ERROR(permit_.CheckSees(name));
  const std::shared_ptr<const DirectoryImage> image = node_->DirectoryView();
  const KeyspaceDescriptor* const keyspace = image->FindKeyspace(name);
  if (keyspace != nullptr && IsBrowsable(*keyspace)) return keyspace->id;
  return Error(Reason::kKeyspaceNotFound,
               "there is no such keyspace, or it is being dropped or restored");
}

template <class Result>
StatusOr<Result> KeyBrowser::Read(GatewayCall call) const {
  std::vector<GatewayRequest> requests(1);
  requests[0].deadline = deadline_;
  requests[0].call = std::move(call);
  const auto submit = [&](auto done) {
    node_->gateway().Submit(std::move(requests), std::make_shared<OneAnswer>(std::move(done)));
  };
  ASSIGN_OR_RETURN(GatewayAnswer answer, WaitFor<GatewayAnswer>(submit));
  RETURN_IF_ERROR(permit_.Redact(answer.status));
  return std::get<Result>(std::move(answer.result));
}

StatusOr<std::string> KeyBrowser::Keys(const HttpServer::Request& request) const {
  const std::string name = TextArgument(request, "keyspace");
  ASSIGN_OR_RETURN(const kv::KeyspaceId keyspace, FindKeyspace(name));
  ASSIGN_OR_RETURN(const std::string prefix, KeyArgument(request, "prefix"));
  ASSIGN_OR_RETURN(const std::string start, KeyArgument(request, "start"));
  const auth::KeySet& readable = permit_.rights().Keys(name, auth::Permission::kRead);
  const std::string end = PrefixEnd(prefix);
  if (!readable.FirstRange(prefix, end))
    return permit_.Deny("read keys with this prefix", name, prefix, "read");

  nlohmann::json rows = nlohmann::json::array();
  std::optional<auth::KeyRange> range = readable.FirstRange(std::max(prefix, start), end);
  for (int scans = 0; range && rows.size() < kKeysPerPage && scans < kScansPerPageMax; ++scans) {
    const ScanCall scan{.request = {.keyspace = keyspace,
                                    .start = range->start,
                                    .end = range->end,
                                    .limit = kKeysPerPage - static_cast<std::uint32_t>(rows.size()),
                                    .keys_only = !values_}};
    ASSIGN_OR_RETURN(const kv::ScanPage page, Read<kv::ScanPage>(scan));
    for (const kv::ScanRow& row : page.rows) {
      rows.push_back({{"key", absl::Base64Escape(row.key)},
                      {"version", std::to_string(row.version.value())},
                      {"expires_ms", row.expires_at_ms}});
      if (values_) AddValue(row.value, kPreviewBytes, rows.back());
    }
    const std::string next = page.more ? page.resume_key : range->end;
    range = next.empty() ? std::nullopt : readable.FirstRange(next, end);
  }
  nlohmann::json out{{"rows", std::move(rows)}};
  if (range) out["next"] = absl::Base64Escape(range->start);
  return out.dump();
}

StatusOr<std::string> KeyBrowser::History(const HttpServer::Request& request) const {
  const std::string name = TextArgument(request, "keyspace");
  ASSIGN_OR_RETURN(const kv::KeyspaceId keyspace, FindKeyspace(name));
  ASSIGN_OR_RETURN(const std::string key, KeyArgument(request, "key"));
  ASSIGN_OR_RETURN(const std::uint64_t before, NumberArgument(request, "before"));
  RETURN_IF_ERROR(CheckReadKey(key));
  RETURN_IF_ERROR(permit_.CheckKey(auth::Permission::kRead, name, key));
  const HistoryCall call{.request = {.keyspace = keyspace,
                                     .key = key,
                                     .before = Timestamp(before),
                                     .limit = kVersionsPerPage}};
  ASSIGN_OR_RETURN(const kv::HistoryPage page, Read<kv::HistoryPage>(call));
  nlohmann::json versions = nlohmann::json::array();
  for (const kv::HistoryVersion& version : page.versions) {
    versions.push_back({{"version", std::to_string(version.timestamp.value())},
                        {"kind", KindName(version.kind)},
                        {"transaction", std::to_string(version.transaction.value())},
                        {"expires_ms", version.expires_at_ms}});
    if (values_ && version.kind == kv::VersionKind::kPut)
      AddValue(version.value, kShownValueBytes, versions.back());
  }
  return nlohmann::json{{"versions", std::move(versions)}, {"more", page.more}}.dump();
}

}  // namespace flotilla::console
