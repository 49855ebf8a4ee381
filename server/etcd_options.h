// Turns the configuration into the options of the etcd API.
#pragma once

#include <spdlog/logger.h>

#include <string>
#include <vector>

#include "server/config/config.h"
#include "server/etcd/net/endpoint.h"

namespace flotilla {

// There is at least one if the node serves the API.
std::vector<std::string> EtcdClientUrls(const Config& config);
// It logs warnings about plaintext, and leaves out what depends on the host.
etcd::Endpoint::Options ToEtcdOptions(const Config& config, spdlog::logger& logger);

}  // namespace flotilla
