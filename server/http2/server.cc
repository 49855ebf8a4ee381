#include "server/http2/server.h"

#include <utility>

#include "base/turn.h"

namespace flotilla::http2 {

class Server::Pump final : public SocketLoop::Pump {
 public:
  Pump(Server* server, std::shared_ptr<Connection> connection)
      : server_(server), entry_(&server->open_), connection_(std::move(connection)) {}
  ~Pump() override {
    const GatheringTurn turn;
    connection_->Close();
    server_->Remove(connection_);
  }
  Pump(const Pump&) = delete;
  Pump& operator=(const Pump&) = delete;

  Result Run(const SocketLoop::Events& events) override { return connection_->Run(events); }

 private:
  Server* const server_;
  const OpenCount::Entry entry_;
  const std::shared_ptr<Connection> connection_;
};

Server::Server(Options options, Executor& executor, const Clock* clock)
    : options_(std::move(options)),
      budget_(options_.buffer_bytes_max, options_.pressure),
      inflater_(executor.NewThreadStrand("inflate")) {
  for (std::size_t i = 0; i < options_.threads; ++i)
    loops_.push_back(std::make_unique<SocketLoop>("http2", executor, clock));
}

void Server::Accept(const Service& service, ClientSocket socket, std::string received) {
  SocketLoop& loop = *loops_[accepted_++ % loops_.size()];
  auto connection = std::make_shared<Connection>(
      Connection::World{
          &loop, &budget_, {&options_.grpc, inflater_.get()}, options_.bodies, service},
      std::move(socket), std::move(received));
  {
    const MutexLock lock(mutex_);
    if (going_away_) return;
    connections_.insert(connection);
  }
  loop.Add(std::make_unique<Pump>(this, std::move(connection)));
}

void Server::Remove(const std::shared_ptr<Connection>& connection) {
  const MutexLock lock(mutex_);
  connections_.erase(connection);
}

void Server::GoAway() {
  const MutexLock lock(mutex_);
  if (std::exchange(going_away_, true)) return;
  for (const std::shared_ptr<Connection>& connection : connections_) connection->GoAway();
}

void Server::Stop() {
  for (const std::unique_ptr<SocketLoop>& loop : loops_) loop->Stop();
}

}  // namespace flotilla::http2
