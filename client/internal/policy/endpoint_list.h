// EndpointList: chooses the node for requests that any node can serve. It is not synchronized.
//
// It stays with one address until that fails, and then takes the other address that has failed
// least. The configured endpoints win ties, because the addresses that members advertise may be
// unreachable from the client's network.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace flotilla::client {

class EndpointList {
 public:
  // `configured` is not empty.
  explicit EndpointList(const std::vector<std::string>& configured);

  const std::string& current() const { return entries_[current_].address; }
  std::size_t size() const { return entries_.size(); }

  void OnSuccess(const std::string& address);
  void OnFailure(const std::string& address);
  // Replaces the members that an earlier call gave. The current address stays in any case.
  void SetMembers(const std::vector<std::string>& addresses);

 private:
  struct Entry {
    std::string address;
    bool configured = false;
    // A member that has never been used starts at 1.
    std::uint64_t failures = 0;
  };

  // The configured endpoints come first, in their order.
  std::vector<Entry> entries_;
  std::size_t current_ = 0;
};

}  // namespace flotilla::client
