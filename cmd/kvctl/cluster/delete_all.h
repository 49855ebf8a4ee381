// DeleteAll: deletes a range of keys, however many there are.
#pragma once

#include <cstdint>
#include <string>

#include "client/client.h"

namespace flotilla::kvctl {

// All keys of [from, to), and how many there were. In one step if that may be, or else a page at a
// time.
StatusOr<std::uint64_t> DeleteAll(client::Client& client, const std::string& from,
                                  const std::string& to, const client::WriteOptions& options = {});

}  // namespace flotilla::kvctl
