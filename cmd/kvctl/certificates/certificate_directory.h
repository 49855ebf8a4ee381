// Fills the directory that --tls-dir names: ca, node and root, each as a .crt and a .key file.
#pragma once

#include <string>
#include <vector>

#include "base/clock.h"
#include "base/status.h"

namespace flotilla::kvctl {

struct CertificateOrder {
  std::string directory;
  std::vector<std::string> hosts = {};
  Duration lifetime = {};
  // Whether the node's and root's files may be replaced. The authority's never are.
  bool renew = false;
};

// Returns the paths that it has written. BAD_REQUEST if the order is refused, before any is
// written.
StatusOr<std::vector<std::string>> CreateCertificates(const CertificateOrder& order);

// Makes only the files of `user`, with the directory's authority. Otherwise it is the same.
StatusOr<std::vector<std::string>> CreateUserCertificate(const CertificateOrder& order,
                                                         const std::string& user);

}  // namespace flotilla::kvctl
