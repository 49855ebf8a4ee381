// The parts of ConfigOptions() that have files of their own.
#pragma once

#include <vector>

#include "server/config/config_options.h"

namespace flotilla {

std::vector<ConfigOption> TlsTopic();
std::vector<ConfigOption> EtcdTopic();

}  // namespace flotilla
