// Applies Node::AddressForClients() to the rows of a response.
#pragma once

#include "base/types.h"
#include "node/node.h"

namespace flotilla {

// `rows` is a repeated field of messages that have a `node_id` and an `address`.
template <class Rows>
void UseClientAddresses(const Node& node, Rows& rows) {
  for (auto& row : rows) {
    row.set_address(node.AddressForClients(NodeId(row.node_id()), row.address()));
  }
}

}  // namespace flotilla
