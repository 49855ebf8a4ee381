#include "raft/transport/direct/ticket.h"

#include <openssl/rand.h>

namespace flotilla::raft {

std::optional<DirectTicket> DirectTicket::Make(bool encrypted) {
  std::string bytes(kIdBytes + (encrypted ? kKeyBytes : 0), '\0');
  auto* const data = reinterpret_cast<unsigned char*>(bytes.data());
  if (RAND_bytes(data, static_cast<int>(bytes.size())) != 1) return std::nullopt;
  return Decode(bytes);
}

std::optional<DirectTicket> DirectTicket::Decode(std::string_view bytes) {
  if (bytes.size() != kIdBytes && bytes.size() != kIdBytes + kKeyBytes) return std::nullopt;
  return DirectTicket{.id = std::string(bytes.substr(0, kIdBytes)),
                      .key = std::string(bytes.substr(kIdBytes))};
}

}  // namespace flotilla::raft
