// Tls: the certificates of one process, which follow their files (docs/tls.md).
//
// A change takes effect for new connections once all files fit together again. Until then the last
// good ones stay in use. Any thread.
#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <string>

#include "base/status.h"

namespace grpc {
class ChannelCredentials;
}

namespace flotilla {

struct TlsMaterial;

// Paths of PEM files.
struct TlsFiles {
  // The certificate authorities to trust. Required.
  std::string ca = {};
  // The own certificate, followed by any intermediate ones, and its key. Optional for a client.
  std::string cert = {};
  std::string key = {};
  // Certificate revocation lists, as PEM or DER. Optional.
  std::string crl = {};
  // For a server that asks for no client certificates: `ca` may be empty.
  bool without_authority = false;

  // The files that `kvctl cert create` has made for `name`, such as "root".
  static TlsFiles InDirectory(const std::string& directory, const std::string& name);
};

class Tls : public std::enable_shared_from_this<Tls> {
 public:
  // A further condition for accepting the files.
  using Check = std::function<Status(const TlsMaterial&)>;

  // BAD_REQUEST names the file that is wrong.
  static StatusOr<std::shared_ptr<Tls>> Open(TlsFiles files, Check check = nullptr);

  // Reads the files again. After an error, nothing has changed.
  Status Reload();
  // The pointer changes only when the contents do.
  std::shared_ptr<const TlsMaterial> material() const;

  // For a channel to HOST:PORT, with the own certificate as it is now. Each handshake checks the
  // server against the authorities as they are then.
  std::shared_ptr<grpc::ChannelCredentials> CredentialsFor(const std::string& address);

 private:
  Tls(TlsFiles files, Check check);

  const TlsFiles files_;
  const Check check_;
  // Keeps a slow reload from replacing the result of a later one.
  std::mutex reload_mutex_;
  mutable std::mutex mutex_;
  std::shared_ptr<const TlsMaterial> material_;  // guarded by mutex_
};

}  // namespace flotilla
