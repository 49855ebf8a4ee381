// KeyBrowser: serves one request for keys or for a key's versions, as JSON. It blocks.
#pragma once

#include <string>
#include <utility>

#include "node/node.h"
#include "server/auth/caller.h"
#include "server/net/http_server.h"

namespace flotilla::console {

// False for the system's keyspaces, and for those that take no requests.
bool IsBrowsable(const KeyspaceDescriptor& keyspace);

class KeyBrowser {
 public:
  KeyBrowser(Node* node, auth::Permit permit, bool values, MonoTime deadline)
      : node_(node), permit_(std::move(permit)), values_(values), deadline_(deadline) {}

  // A page of the keys that the user may read. Arguments: keyspace, prefix and start.
  StatusOr<std::string> Keys(const HttpServer::Request& request) const;
  // Arguments: keyspace, key and before.
  StatusOr<std::string> History(const HttpServer::Request& request) const;

 private:
  StatusOr<kv::KeyspaceId> FindKeyspace(const std::string& name) const;
  template <class Result>
  StatusOr<Result> Read(GatewayCall call) const;

  Node* const node_;
  const auth::Permit permit_;
  const bool values_;
  const MonoTime deadline_;
};

}  // namespace flotilla::console
