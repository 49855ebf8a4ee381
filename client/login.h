// Login: a user's password, and the token that it is exchanged for (docs/security.md).
//
// Clients that share a Login share its token, and renew it when half of its lifetime has passed.
// Any thread.
#pragma once

#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/status.h"
#include "base/tls.h"

namespace grpc {
class Channel;
class ChannelArguments;
}  // namespace grpc

namespace flotilla::client {

class ClusterCheck;

class Login : public std::enable_shared_from_this<Login> {
 public:
  static std::shared_ptr<Login> WithPassword(std::string user, std::string password);
  // The same, but it also works without TLS, where anyone on the network can read the password.
  // Only nodes with `--auth-rules etcd` accept that.
  static std::shared_ptr<Login> WithPlaintextPassword(std::string user, std::string password);
  bool allows_plaintext() const { return allows_plaintext_; }

  // From now on, a login at any other address names the cluster of these endpoints, and a node of
  // another cluster refuses it unread. Every client calls this with its own endpoints.
  void AddEndpoints(const std::vector<std::string>& endpoints);

  // Returns a valid token. If it needs a new one, it blocks for up to 5 s while it logs in at
  // `address`. UNAUTHENTICATED means that the user or password is wrong.
  StatusOr<std::string> Token(const std::string& address, Tls& tls);
  // The same. `tls` may be null if the login allows plaintext.
  StatusOr<std::string> Token(const std::string& address, Tls* tls);
  // Makes the next call log in again, after a node has refused the token.
  void DiscardToken();

  // For a channel to `address` whose calls carry the token.
  std::shared_ptr<grpc::ChannelCredentials> CredentialsFor(const std::string& address, Tls& tls);
  // A channel without TLS whose calls carry the token. The login must allow that.
  std::shared_ptr<grpc::Channel> NewPlaintextChannel(const std::string& address,
                                                     const grpc::ChannelArguments& arguments);

 private:
  Login(std::string user, std::string password, bool allows_plaintext);

  const std::string user_;
  const std::string password_;
  const bool allows_plaintext_;
  const RealClock clock_{};
  // Held during a login, so that only one runs.
  std::mutex login_mutex_;
  std::mutex mutex_;
  const std::shared_ptr<ClusterCheck> cluster_;  // guarded by mutex_
  // All three are guarded by mutex_. A wrong password is kept as an error until `renew_at_`, so
  // that reconnecting does not run into the node's throttle.
  StatusOr<std::string> token_;
  MonoTime renew_at_ = MonoTime::min();
  MonoTime expires_at_ = MonoTime::min();
};

}  // namespace flotilla::client
