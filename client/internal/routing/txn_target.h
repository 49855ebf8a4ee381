// Which key says where a transaction is best begun: the first that its requests name.
//
// Internal to the library.
#pragma once

#include <string_view>

#include "flotilla/v1/transactions.pb.h"

namespace flotilla::client {

// Of the first requests of a transaction. Views into them.
class TxnTarget {
 public:
  void Regard(const v1::TxnRequest& request);

  // Nothing more is needed.
  bool known() const { return known_; }
  std::string_view keyspace() const { return keyspace_; }
  std::string_view key() const { return key_; }

 private:
  bool known_ = false;
  std::string_view keyspace_;
  std::string_view key_;
};

}  // namespace flotilla::client
