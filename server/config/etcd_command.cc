#include "server/config/etcd_command.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <string_view>
#include <utility>

#include "base/units.h"
#include "server/config/etcd_command_parts.h"
#include "server/config/etcd_flags_reader.h"
#include "server/config/start_checks.h"

namespace flotilla {
namespace {

constexpr char kEtcdCommandHelp[] = R"(Runs a Flotilla node with etcd's command line.

Usage: kvd etcd [FLAG...]
       etcd [FLAG...]       if etcd is a link to kvd

It takes the flags of etcd 3.4 to 3.6, their ETCD_* variables, or a YAML file. A flag without
meaning in Flotilla is named in the log. A security flag is honored or refused. FLOTILLA_*
variables set kvd's other options; see `kvd --help` and docs/etcd-command.md.

  --name NAME                         This member's name. Default: default.
  --data-dir PATH                     Default: NAME.etcd. A directory with etcd's data is refused.
  --listen-client-urls URL,...        Default: http://localhost:2379.
  --advertise-client-urls URL,...     This member's URLs in the member list.
  --listen-peer-urls URL              Default: http://localhost:2380.
  --initial-advertise-peer-urls URL   The URL at which other members reach this one.
  --initial-cluster NAME=URL,...      The peer URLs of all members. Default: only this one.
  --initial-cluster-state STATE       new bootstraps a cluster, and existing joins one.
  --config-file PATH                  Read this file in place of flags and ETCD_* variables.
  --print-config                      Print the resulting options of kvd, and exit.
  --check-config                      Report all errors and warnings, and exit.
  --version                           Print the versions of the etcd API and of Flotilla.
)";

// etcd names each file by two numbers of 16 hexadecimal digits.
bool HoldsEtcdWalFiles(const std::string& directory) {
  std::error_code error;
  for (std::filesystem::directory_iterator entry(directory, error), end; !error && entry != end;
       entry.increment(error)) {
    const std::string stem = entry->path().stem();
    if (entry->path().extension() == ".wal" && stem.size() == 33 && stem[16] == '-') return true;
  }
  return false;
}

void CheckEtcdWalDirectory(EtcdSettings& settings) {
  const std::optional<std::string> directory = settings.Take("wal-dir");
  if (!directory) return;
  if (HoldsEtcdWalFiles(*directory)) {
    settings.Refuse("wal-dir", fmt::format("`{}` holds etcd's write-ahead log; nothing was "
                                           "changed. Move the data as docs/etcd-migration.md "
                                           "describes, and remove this setting",
                                           *directory));
  } else {
    settings.Warn("wal-dir", "has no effect: the write-ahead log is in the data directory");
  }
}

// Without these settings, the node would end up in another cluster than the operator means.
void RefuseOtherEtcdModes(EtcdSettings& settings) {
  for (const char* flag :
       {"discovery", "discovery-srv", "discovery-token", "discovery-endpoints"}) {
    if (!settings.Take(flag)) continue;
    settings.Refuse(flag, "discovery is not supported: list the members in --initial-cluster");
  }
  if (settings.TakeIsOn("force-new-cluster")) {
    settings.Refuse("force-new-cluster",
                    "is not supported: after the loss of a majority, restore a snapshot or a "
                    "backup into a new cluster");
  }
  if (settings.Take("proxy").value_or("off") != "off") {
    settings.Refuse("proxy", "the proxy mode is not supported: point the clients at the members");
  }
}

void TranslateEtcdTiming(EtcdTranslation& translation) {
  // kvd's own election timeout is too short for the heartbeats that are usual with etcd.
  if (translation.Copy("heartbeat-interval", "heartbeat-interval", "ms")) {
    translation.SetDefault("election-timeout", "1000ms");
  }
  translation.Copy("election-timeout", "election-timeout", "ms");
  for (const char* flag :
       {"experimental-watch-progress-notify-interval", "watch-progress-notify-interval"}) {
    // Zero selects the default.
    const std::optional<std::string> interval = translation.settings.Take(flag);
    if (interval && ParseDuration(*interval).value_or(Duration::max()) != Duration::zero()) {
      translation.Set("etcd-progress-interval", *interval, flag);
    }
  }
}

void TranslateEtcdCompaction(EtcdTranslation& translation) {
  EtcdSettings& settings = translation.settings;
  constexpr char kRetention[] = "auto-compaction-retention";
  const std::string mode = settings.Take("auto-compaction-mode").value_or("periodic");
  std::optional<std::string> retention = settings.Take(kRetention);
  if (mode != "periodic" && mode != "revision") {
    return settings.Refuse("auto-compaction-mode",
                           fmt::format("`{}` is neither periodic nor revision", mode));
  }
  if (!retention) return;
  if (ParseUnsigned(*retention).ok()) *retention += "h";
  if (mode == "revision" ||
      ParseDuration(*retention).value_or(Duration::max()) == Duration::zero()) {
    return settings.Warn(kRetention,
                         "has no effect: Flotilla keeps history for a limited time, which is the "
                         "retention of the keyspace");
  }
  translation.Set("etcd-retention", *retention, kRetention);
}

void TranslateEtcdLogOutputs(EtcdTranslation& translation, const std::string& flag) {
  const std::vector<std::string> outputs = translation.settings.TakeList(flag);
  const auto is_standard_error = [](const std::string& output) {
    return output == "default" || output == "stderr" || output == "systemd/journal";
  };
  const auto file = std::ranges::find_if(outputs, [&](const std::string& output) {
    return !is_standard_error(output) && output != "stdout";
  });
  if (file != outputs.end()) translation.Set("log-file", *file, flag);
  if (file != outputs.end() ? outputs.size() > 1
                            : !std::ranges::all_of(outputs, is_standard_error)) {
    translation.settings.Warn(flag, fmt::format("the log goes only to {}",
                                                file != outputs.end() ? *file : "standard error"));
  }
}

void TranslateEtcdLogging(EtcdTranslation& translation) {
  EtcdSettings& settings = translation.settings;
  if (const std::optional<std::string> level = settings.Take("log-level")) {
    const bool fatal = level == "dpanic" || level == "panic" || level == "fatal";
    translation.Set("log-level", fatal ? "critical" : *level, "log-level");
  }
  if (settings.TakeIsOn("debug")) translation.Set("log-level", "debug", "debug");
  if (const std::optional<std::string> format = settings.Take("log-format")) {
    translation.Set("log-format", format == "console" ? "text" : *format, "log-format");
  }
  TranslateEtcdLogOutputs(translation, "log-output");
  TranslateEtcdLogOutputs(translation, "log-outputs");
}

}  // namespace

void EtcdTranslation::Set(const std::string& option, const std::string& text,
                          const std::string& flag) {
  const auto given = settings.values().find(flag);
  if (given == settings.values().end() || given->second.text.empty()) {
    return SetDefault(option, text);
  }
  presets.given.push_back({option, text, given->second.source});
}

void EtcdTranslation::SetDefault(const std::string& option, const std::string& text) {
  presets.defaults.push_back({option, text, "default for etcd"});
}

bool EtcdTranslation::Copy(const std::string& flag, const std::string& option,
                           const std::string& unit) {
  const std::optional<std::string> text = settings.Take(flag);
  if (text) Set(option, *text + unit, flag);
  return text.has_value();
}

EtcdCommand TranslateEtcdCommand(const std::vector<std::string>& arguments,
                                 const std::map<std::string, std::string>& environment) {
  EtcdInput input = ReadEtcdInput(arguments, environment);
  EtcdTranslation translation{.settings = std::move(input.settings)};
  EtcdSettings& settings = translation.settings;
  // A value that was not understood would cause misleading complaints about the others.
  if (settings.mistakes().empty() && !input.help && !input.version) {
    const std::string name = settings.Take("name").value_or("default");
    const auto variable = environment.find("FLOTILLA_DATA_DIR");
    const std::string data_dir =
        settings.Take("data-dir")
            .value_or(variable == environment.end() ? name + ".etcd" : variable->second);
    translation.Set("etcd-name", name, "name");
    translation.Set("data-dir", data_dir, "data-dir");
    translation.SetDefault("http-listen", "off");
    translation.Copy("max-request-bytes", "etcd-request-max", "B");
    translation.Copy("max-txn-ops", "etcd-txn-ops-max");
    CheckEtcdWalDirectory(settings);
    if (settings.Take("quota-backend-bytes")) {
      settings.Warn("quota-backend-bytes",
                    "has no effect: to limit the size, run `kvctl keyspace alter etcd "
                    "--quota-bytes SIZE`");
    }
    RefuseOtherEtcdModes(settings);
    TranslateEtcdSecurity(translation, TranslateEtcdUrls(translation, name, HoldsMember(data_dir)));
    TranslateEtcdTiming(translation);
    TranslateEtcdCompaction(translation);
    TranslateEtcdLogging(translation);
    settings.ReportUntaken();
  }
  return {.help = input.help,
          .version = input.version,
          .arguments = std::move(input.kvd_arguments),
          .presets = std::move(translation.presets),
          .mistakes = std::move(settings.mistakes()),
          .warnings = std::move(settings.warnings())};
}

ConfigResult LoadEtcdConfig(const std::vector<std::string>& arguments,
                            const std::map<std::string, std::string>& environment,
                            const std::string& version, const std::string& etcd_version) {
  EtcdCommand command = TranslateEtcdCommand(arguments, environment);
  ConfigResult result;
  if (!command.mistakes.empty()) {
    result.mistakes = std::move(command.mistakes);
  } else if (command.help || command.version) {
    const auto chosen = environment.find("FLOTILLA_ETCD_VERSION");
    result.action = ConfigResult::Action::kExit;
    result.text =
        command.help
            ? kEtcdCommandHelp
            : fmt::format("etcd Version: {}\n{}\n",
                          chosen == environment.end() ? etcd_version : chosen->second, version);
  } else {
    std::map<std::string, std::string> own = environment;
    std::erase_if(own, [](const auto& one) { return !one.first.starts_with("FLOTILLA_"); });
    result = LoadConfig(command.arguments, own, version, command.presets);
    std::vector<std::string>& warnings = result.config.diagnostics.warnings;
    warnings.insert(warnings.begin(), command.warnings.begin(), command.warnings.end());
  }
  return result;
}

}  // namespace flotilla
