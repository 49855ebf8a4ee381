// What a connection shows about its client.
#pragma once

#include <string>

namespace flotilla {

struct RemoteClient {
  // HOST:PORT.
  std::string address;
  bool tls = false;
  // See openssl::NameOf(). Empty unless the client has a valid certificate.
  std::string certificate_name = {};
};

}  // namespace flotilla
