// ClientSocket: a client's connection, with or without TLS. It does not block. Not thread-safe.
#pragma once

#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "server/net/pending_connections.h"
#include "server/net/remote_client.h"
#include "server/net/socket_loop.h"
#include "server/net/tls_session.h"

namespace flotilla {

class ClientSocket {
 public:
  // `tls` is null for plaintext. Otherwise it is a session on that socket.
  explicit ClientSocket(Socket socket, std::unique_ptr<TlsSession> tls = nullptr)
      : socket_(std::move(socket)), tls_(std::move(tls)) {}

  const Socket& socket() const { return socket_; }
  TlsSession* tls() const { return tls_.get(); }
  RemoteClient Identify() const {
    return {PeerAddressOf(socket_.descriptor()), tls_ != nullptr,
            tls_ != nullptr ? tls_->certificate_name() : ""};
  }

  Socket::Transfer Read(std::span<char> block) {
    return tls_ != nullptr ? tls_->Read(block) : socket_.ReadSome(block);
  }
  // Removes what it has written from the front. kMade means that `data` is empty.
  Socket::Progress WriteAll(std::string& data) {
    Socket::Transfer last{Socket::Progress::kMade, 0};
    std::size_t written = 0;
    for (; written < data.size() && last.progress == Socket::Progress::kMade;
         written += last.bytes) {
      const std::string_view rest = std::string_view(data).substr(written);
      last = tls_ != nullptr ? tls_->Write(rest) : socket_.WriteSome(rest);
    }
    data.erase(0, written);
    return last.progress;
  }
  void EndWrites() {
    if (tls_ != nullptr) tls_->Close();
    socket_.EndWrites();
  }

 private:
  Socket socket_;
  std::unique_ptr<TlsSession> tls_;
};

}  // namespace flotilla
