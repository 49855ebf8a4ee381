// etcd's command line: `kvd etcd FLAG...`, and kvd under the name `etcd`.
//
// It translates etcd's settings into kvd's options and adds no behavior. Every setting is
// translated, refused, or named in a warning. One that controls access is never only named, unless
// nothing exists that it could protect. docs/etcd-command.md has the table.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "server/config/config.h"

namespace flotilla {

struct EtcdCommand {
  bool help = false;
  bool version = false;
  // The arguments and presets for LoadConfig().
  std::vector<std::string> arguments;
  OptionPresets presets;
  std::vector<std::string> mistakes;
  std::vector<std::string> warnings;
};

// `environment` has the ETCD_* and FLOTILLA_* variables. This reads the configuration file, and
// looks into the data and WAL directories. It writes nothing.
EtcdCommand TranslateEtcdCommand(const std::vector<std::string>& arguments,
                                 const std::map<std::string, std::string>& environment);

// Like LoadConfig(), for etcd's arguments. --version prints `etcd_version` and then `version`.
ConfigResult LoadEtcdConfig(const std::vector<std::string>& arguments,
                            const std::map<std::string, std::string>& environment,
                            const std::string& version, const std::string& etcd_version);

}  // namespace flotilla
