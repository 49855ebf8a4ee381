// Finds the system's trusted certificate authorities. Any thread.
#pragma once

#include <unistd.h>

#include <initializer_list>

namespace flotilla {

// The path of their PEM file on the common distributions, or null.
inline const char* SystemAuthoritiesFile() {
  for (const char* const path :
       {"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt",
        "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"}) {
    if (access(path, R_OK) == 0) return path;
  }
  return nullptr;
}

}  // namespace flotilla
