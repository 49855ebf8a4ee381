// Bodies sent to the etcd API's JSON gateway: a refusal is a valid JSON error with a code of 400,
// and an accepted request means the same after it was printed and parsed again.
//
// input: the method's HTTP path, a newline, the body

#include <nlohmann/json.hpp>

#include "server/etcd/api/method_table.h"
#include "server/etcd/net/json_codec.h"
#include "tests/fuzz/fuzz.h"

namespace flotilla::fuzz {

void Fuzz(std::string_view input) {
  const std::size_t newline = input.find('\n');
  const etcd::MethodInfo* const method = etcd::FindMethod(input.substr(0, newline));
  if (method == nullptr || newline == std::string_view::npos) return;
  const auto requests =
      etcd::ParseJsonRequests(*method->request, std::string(input.substr(newline + 1)));
  if (!requests.ok()) {
    CHECK_EQ(etcd::HttpCodeOf(requests.status()), 400U);
    CHECK(nlohmann::json::accept(etcd::ErrorToJson(requests.status())));
    CHECK(nlohmann::json::accept(etcd::ErrorLine(requests.status())));
    return;
  }
  for (const auto& request : *requests) {
    const std::string printed = etcd::ToJson(*request);
    const auto again = etcd::ParseJsonRequests(*method->request, printed);
    CHECK(again.ok() && again->size() == 1) << printed;
    CHECK(etcd::ToJson(*again->front()) == printed);
    CHECK(nlohmann::json::accept(etcd::ResultLine(*request)));
  }
}

std::vector<std::string> Seeds() {
  return {
      std::string("kv/put\n") +
          R"({"key": "YQ==", "value": "MQ==", "lease": "7", "prevKv": true, "other": [1]})",
      std::string("kv/range\n") +
          R"({"key": "YQ==", "limit": 1e3, "sort_order": "DESCEND", "sort_target": 4})",
      std::string("kv/txn\n") +
          R"({"compare": [{"target": "MOD", "mod_revision": "5"}],)"
          R"( "success": [{"request_txn": {"failure": [{"request_put": {}}]}}]})",
      std::string("watch\n") +
          R"({"create_request": {"key": "YQ==", "filters": ["NOPUT"]}} {"progress_request": {}})",
      std::string("auth/authenticate\n") + R"({"name": "\u00e9", "password": null})",
      "kv/put\n{\"key\": \"\xff"};
}

}  // namespace flotilla::fuzz
