// Reads etcd's flags, its ETCD_* variables and its YAML file, with etcd's precedence.
//
// A flag and its variable exclude each other. With a file, flags and variables do not apply.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "server/config/etcd_flags.h"

namespace flotilla {

// The name of `allowed-cn` in client-transport-security, for which etcd has no flag.
inline constexpr char kEtcdClientAllowedCn[] = "client-cert-allowed-cn";

struct EtcdInput {
  bool help = false;
  bool version = false;
  // kvd's own --print-config and --check-config.
  std::vector<std::string> kvd_arguments;
  EtcdSettings settings;
};

// Variables that do not start with ETCD_ are skipped.
EtcdInput ReadEtcdInput(const std::vector<std::string>& arguments,
                        const std::map<std::string, std::string>& environment);

}  // namespace flotilla
