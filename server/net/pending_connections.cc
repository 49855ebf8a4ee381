#include "server/net/pending_connections.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <netdb.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <functional>
#include <string_view>
#include <utility>
#include <vector>

#include "base/clock.h"

namespace flotilla {
namespace {

ino_t SocketInode(int descriptor) {
  struct stat status{};
  return fstat(descriptor, &status) == 0 && S_ISSOCK(status.st_mode) ? status.st_ino : 0;
}

// Its owner may close the descriptor at any moment, and its number be reused. A copy cannot change.
template <class Matches>
void ShutDownIf(int descriptor, Matches matches) {
  const int copy = fcntl(descriptor, F_DUPFD_CLOEXEC, 0);
  if (copy < 0) return;
  if (matches(copy)) shutdown(copy, SHUT_RDWR);
  close(copy);
}

std::vector<int> OpenDescriptors() {
  std::vector<int> all;
  std::error_code error;
  for (std::filesystem::directory_iterator one("/proc/self/fd", error), last; one != last;
       one.increment(error)) {
    all.push_back(static_cast<int>(std::strtol(one->path().filename().c_str(), nullptr, 10)));
  }
  return all;
}

// `get_name` is getpeername or getsockname.
std::string SocketAddressOf(int descriptor, decltype(&getpeername) get_name) {
  sockaddr_storage storage{};
  auto* const peer = reinterpret_cast<sockaddr*>(&storage);
  socklen_t size = sizeof storage;
  char name[NI_MAXHOST];
  char port[NI_MAXSERV];
  if (get_name(descriptor, peer, &size) != 0 ||
      getnameinfo(peer, size, name, sizeof name, port, sizeof port,
                  NI_NUMERICHOST | NI_NUMERICSERV) != 0) {
    return "";
  }
  std::string_view host = name;
  constexpr std::string_view kMappedV4 = "::ffff:";
  if (host.starts_with(kMappedV4)) host.remove_prefix(kMappedV4.size());
  if (!host.contains(':')) return fmt::format("{}:{}", host, port);
  return fmt::format("[{}]:{}", host, port);
}

bool IsConnectionTo(std::string_view address, int descriptor) {
  return SocketAddressOf(descriptor, getsockname).ends_with(address.substr(address.rfind(':'))) &&
         !PeerAddressOf(descriptor).empty();
}

// The descriptors of the process by the address of their other end. It is cached, because
// thousands of clients may be disconnected together.
class RecentDescriptors {
 public:
  std::vector<int> To(const std::string& address) {
    const MutexLock lock(mutex_);
    if (clock_.Now() >= valid_until_) {
      by_address_.clear();
      for (const int one : OpenDescriptors()) by_address_[PeerAddressOf(one)].push_back(one);
      valid_until_ = clock_.Now() + std::chrono::milliseconds(500);
    }
    return by_address_[address];
  }

 private:
  RealClock clock_;
  Mutex mutex_;
  std::map<std::string, std::vector<int>> by_address_ ABSL_GUARDED_BY(mutex_);
  MonoTime valid_until_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace

std::string PeerAddressOf(int descriptor) { return SocketAddressOf(descriptor, getpeername); }

bool HasConnectionsTo(std::string_view address) {
  return std::ranges::any_of(OpenDescriptors(), std::bind_front(IsConnectionTo, address));
}

void ShutDownConnectionsTo(std::string_view address) {
  const auto matches = std::bind_front(IsConnectionTo, address);
  for (const int descriptor : OpenDescriptors()) {
    if (matches(descriptor)) ShutDownIf(descriptor, matches);
  }
}

void ShutDownConnectionWith(const std::string& address) {
  if (address.empty()) return;
  const auto matches = [&](int descriptor) { return PeerAddressOf(descriptor) == address; };
  static auto* const recent = new RecentDescriptors();
  for (const int descriptor : recent->To(address)) {
    // Closing a copy of a file's descriptor would release the locks on that file.
    if (matches(descriptor)) ShutDownIf(descriptor, matches);
  }
}

bool PendingConnections::Connection::Is(int other_descriptor) const {
  return inode != 0 && SocketInode(other_descriptor) == inode;
}

void PendingConnections::Add(int descriptor) {
  if (count_max_ == 0) return;
  const std::string address = PeerAddressOf(descriptor);
  const MutexLock lock(mutex_);
  connections_[address] = {descriptor, SocketInode(descriptor), next_number_++};
  if (connections_.size() <= count_max_) return;
  std::erase_if(connections_,
                [](const auto& one) { return !one.second.Is(one.second.descriptor); });
  if (connections_.size() > count_max_) CloseOne();
}

void PendingConnections::CloseOne() {
  const auto host_of = [](std::string_view address) {
    return address.substr(0, address.rfind(':'));
  };
  std::map<std::string_view, std::size_t> counts;
  for (const auto& [address, connection] : connections_) ++counts[host_of(address)];
  const auto victim = std::ranges::max_element(connections_, {}, [&](const auto& one) {
    return std::pair(counts[host_of(one.first)], UINT64_MAX - one.second.number);
  });
  ShutDownIf(victim->second.descriptor, [&](int copy) { return victim->second.Is(copy); });
  connections_.erase(victim);
}

void PendingConnections::OnAuthenticated(const std::string& address) {
  const MutexLock lock(mutex_);
  connections_.erase(address);
}

}  // namespace flotilla
