// GrpcConnector: connections as gRPC streams; the production network of the client.
//
// Every connection has a channel, and so a TCP connection, of its own. A batch is serialized inside
// Send(); answers are parsed into an arena that the connection reuses. gRPC's own threads call the
// observers.
#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/grpc_threads.h"
#include "base/tls.h"
#include "client/connection.h"
#include "client/login.h"

namespace grpc {
class Channel;
}  // namespace grpc

namespace flotilla::client {

// A channel that shares its connection with no other, sends and receives messages of any size, uses
// no proxy and tries to reconnect at once.
//
// `watch`: while a call is under way, a node that has been silent for so long is asked for a sign
// of life, and the connection is lost if none comes within as long again. At least a second: nodes
// hang up on who asks more often than twice in one. Zero: nobody asks; for calls that have a
// deadline, and for streams that send much, behind which the question would wait.
std::shared_ptr<grpc::Channel> NewChannel(const std::string& address, Duration watch = {});
// The same over TLS, unless `tls` is null.
std::shared_ptr<grpc::Channel> NewChannel(const std::string& address, Duration watch, Tls* tls);
// The same with the tokens of `login`, unless it is null. Without TLS, the login must allow that.
std::shared_ptr<grpc::Channel> NewChannel(const std::string& address, Duration watch, Tls* tls,
                                          Login* login);

class ClusterCheck;

class GrpcConnector final : public Connector {
 public:
  GrpcConnector();
  // Null means plaintext.
  explicit GrpcConnector(std::shared_ptr<Tls> tls, std::shared_ptr<Login> login = nullptr);
  // The same, but at any address other than `endpoints` it uses only a node of their cluster.
  GrpcConnector(std::shared_ptr<Tls> tls, std::shared_ptr<Login> login,
                const std::vector<std::string>& endpoints);
  // Blocks until every stream has ended: close the connections before.
  ~GrpcConnector() override;

  std::shared_ptr<Connection> Connect(const std::string& address,
                                      std::shared_ptr<ConnectionObserver> observer) override;
  std::shared_ptr<TxnStream> ConnectTxns(const std::string& address,
                                         std::shared_ptr<TxnStreamObserver> observer) override;
  void ListMembers(const std::string& address, Duration timeout, MembersCallback done) override;
  std::shared_ptr<DirectoryWatch> WatchDirectory(
      const std::string& address, std::shared_ptr<DirectoryObserver> observer) override;

  // Counts what is under way, so that the destructor can wait for it.
  class Gate {
   public:
    void Enter();
    void Leave();
    void WaitUntilEmpty();

   private:
    std::mutex mutex_;
    std::condition_variable empty_;
    std::size_t inside_ = 0;
  };

 private:
  const GrpcThreads threads_;  // destroyed last
  const std::shared_ptr<Gate> gate_;
  const std::shared_ptr<Tls> tls_;
  const std::shared_ptr<Login> login_;
  const std::shared_ptr<ClusterCheck> cluster_;
};

}  // namespace flotilla::client
