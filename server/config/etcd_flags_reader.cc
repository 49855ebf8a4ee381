#include "server/config/etcd_flags_reader.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <optional>
#include <string_view>
#include <utility>

#include "base/text_input.h"
#include "base/units.h"

namespace flotilla {
namespace {

constexpr std::string_view kEtcdClientSection = "client-transport-security";
constexpr std::string_view kEtcdPeerSection = "peer-transport-security";
// An unknown name within this edit distance of a known one counts as a misspelling of it.
constexpr std::size_t kEtcdTypoDistanceMax = 2;

// A key of the two sections, and the flag that it stands for in each.
struct EtcdSectionKey {
  std::string_view key;
  std::string_view for_clients;
  std::string_view for_peers;
};

constexpr EtcdSectionKey kEtcdSectionKeys[] = {
    {"cert-file", "cert-file", "peer-cert-file"},
    {"key-file", "key-file", "peer-key-file"},
    {"client-cert-file", "client-cert-file", "peer-client-cert-file"},
    {"client-key-file", "client-key-file", "peer-client-key-file"},
    {"client-cert-auth", "client-cert-auth", "peer-client-cert-auth"},
    {"trusted-ca-file", "trusted-ca-file", "peer-trusted-ca-file"},
    {"auto-tls", "auto-tls", "peer-auto-tls"},
    {"allowed-cn", kEtcdClientAllowedCn, "peer-cert-allowed-cn"},
    {"allowed-hostname", "client-cert-allowed-hostname", "peer-cert-allowed-hostname"},
    {"skip-client-san-verification", "", "peer-skip-client-san-verification"},
    {"peer-client-cert-auth", "", "peer-client-cert-auth"},
};

// Returns null unless `name` looks like a misspelling of a flag.
const EtcdFlag* SimilarEtcdFlag(std::string_view name) {
  const auto distance = [&](const EtcdFlag& flag) { return EditDistance(name, flag.name); };
  const auto best = std::ranges::min_element(EtcdFlags(), {}, distance);
  return distance(*best) <= std::min(kEtcdTypoDistanceMax, name.size() / 4) ? &*best : nullptr;
}

void SetEtcdFlag(EtcdSettings& settings, const EtcdFlag& flag, std::string_view text,
                 std::string source) {
  StatusOr<std::string> value = flag.Normalize(text);
  if (value.ok()) return settings.Set(flag.name, *std::move(value), std::move(source));
  settings.mistakes().push_back(fmt::format("{}: {}", source, MessageOf(value.status())));
}

// etcd ignores unknown variables and keys. One that was meant to restrict access must not pass.
void ReportUnknownEtcdName(EtcdSettings& settings, std::string_view name, std::string_view source) {
  if (const EtcdFlag* similar = SimilarEtcdFlag(name); similar != nullptr && similar->security) {
    settings.mistakes().push_back(fmt::format(
        "{}: unknown name that resembles the security setting `{}`: correct or remove it", source,
        similar->name));
  } else {
    settings.warnings().push_back(fmt::format("{}: not a setting of etcd, ignored", source));
  }
}

// Go's syntax: one or two dashes, and `=VALUE` or, except for a Boolean, the next argument.
void ReadEtcdArguments(const std::vector<std::string>& arguments, EtcdInput& input) {
  std::vector<std::string>& mistakes = input.settings.mistakes();
  bool after_unknown = false;
  bool flags_ended = false;
  for (std::size_t i = 0; i < arguments.size(); ++i) {
    std::string_view word = arguments[i];
    const bool may_be_value = std::exchange(after_unknown, false);
    if (flags_ended || word.size() < 2 || !word.starts_with('-')) {
      if (may_be_value) continue;
      mistakes.push_back(
          fmt::format("`{}`: unexpected argument; {}", word,
                      word == "true" || word == "false"
                          ? "a Boolean flag takes its value as --FLAG=VALUE"
                          : "Flotilla takes only flags, and has no gateway or proxy mode"));
      continue;
    }
    flags_ended = word == "--";
    if (flags_ended) continue;
    word.remove_prefix(word.starts_with("--") ? 2 : 1);
    const std::size_t equals = word.find('=');
    const bool has_value = equals != std::string_view::npos;
    const std::string name(word.substr(0, equals));
    const EtcdFlag* const flag = FindEtcdFlag(name);
    if (word == "h" || word == "help") {
      input.help = true;
    } else if (word == "print-config" || word == "check-config") {
      input.kvd_arguments.push_back("--" + name);
    } else if (flag == nullptr) {
      const EtcdFlag* const similar = SimilarEtcdFlag(name);
      mistakes.push_back(fmt::format("--{}: not a flag of etcd; {}", name,
                                     similar != nullptr
                                         ? fmt::format("did you mean `--{}`?", similar->name)
                                         : "set kvd's own options with FLOTILLA_* variables"));
      after_unknown = !has_value;
    } else if (has_value) {
      SetEtcdFlag(input.settings, *flag, word.substr(equals + 1), "--" + name);
    } else if (flag->kind == EtcdFlag::Kind::kBool) {
      input.settings.Set(name, "true", "--" + name);
    } else if (i + 1 == arguments.size()) {
      mistakes.push_back(fmt::format("--{}: needs a value", name));
    } else if (const std::string& value = arguments[++i]; value.starts_with("--")) {
      // An empty shell variable would otherwise make this flag swallow the next one.
      mistakes.push_back(fmt::format("--{}: needs a value, but another flag follows", name));
    } else {
      SetEtcdFlag(input.settings, *flag, value, "--" + name);
    }
  }
}

void ReadEtcdVariables(const std::map<std::string, std::string>& environment, bool has_file,
                       EtcdSettings& settings) {
  constexpr std::string_view kPrefix = "ETCD_";
  for (const auto& [variable, text] : environment) {
    if (!variable.starts_with(kPrefix) || text.empty()) continue;
    std::string name = ToLowerAscii(variable.substr(kPrefix.size()));
    std::ranges::replace(name, '_', '-');
    const EtcdFlag* const flag = FindEtcdFlag(name);
    // Images set ETCD_VERSION to describe themselves.
    if (flag == nullptr || flag->Variable() != variable || name == "version") {
      ReportUnknownEtcdName(settings, name, variable);
    } else if (!settings.values().contains(name)) {
      SetEtcdFlag(settings, *flag, text, variable);
    } else if (!has_file) {
      settings.mistakes().push_back(
          fmt::format("{}: --{} is given too: remove one of the two", variable, name));
    }
  }
}

class EtcdFileReader {
 public:
  EtcdFileReader(std::string path, EtcdSettings& settings)
      : path_(std::move(path)), settings_(settings) {}

  // Returns false if the file cannot be read or parsed.
  bool Read() {
    std::ifstream file(path_);
    std::error_code ignored;
    if (!file || std::filesystem::is_directory(path_, ignored)) {
      Refuse(path_, "cannot read the configuration file: check its path and permissions");
      return false;
    }
    // The parser does not take CR for a line break, so a comment would hide all that follows.
    LineReader reader(file);
    std::vector<std::string> lines;
    while (std::optional<std::string> line = reader.Next()) lines.push_back(*std::move(line));
    if (!reader.error().empty()) {
      Refuse(fmt::format("{}:{}", path_, reader.line_number()), reader.error());
      return false;
    }
    try {
      const YAML::Node root = YAML::Load(fmt::format("{}", fmt::join(lines, "\n")));
      if (!root.IsMap() && !root.IsNull()) {
        Refuse(path_, "is not a YAML mapping: write lines of the form `name: value`");
        return false;
      }
      for (const auto& entry : root) ReadEntry(entry.first, entry.second);
    } catch (const YAML::Exception& error) {
      Refuse(Position(error.mark), error.msg);
      return false;
    }
    return true;
  }

 private:
  static bool IsBlank(const YAML::Node& value) {
    return value.IsScalar() ? value.Scalar().empty() : value.size() == 0;
  }

  std::string Position(const YAML::Mark& mark) const {
    return fmt::format("{}:{}:{}", path_, mark.line + 1, mark.column + 1);
  }

  std::string SourceOf(const YAML::Node& key) const {
    return fmt::format("{}: {}", Position(key.Mark()), key.Scalar());
  }

  void Refuse(std::string_view source, std::string_view message) {
    settings_.mistakes().push_back(fmt::format("{}: {}", source, message));
  }

  void ReadEntry(const YAML::Node& key, const YAML::Node& value) {
    if (IsBlank(value)) return;
    // etcd matches keys without regard to case.
    const std::string name = ToLowerAscii(key.Scalar());
    const EtcdFlag* const flag = FindEtcdFlag(name);
    const auto is_in_section = [&](const EtcdSectionKey& one) {
      return name == one.key || name == one.for_clients || name == one.for_peers;
    };
    if (name == kEtcdClientSection || name == kEtcdPeerSection) {
      if (!value.IsMap()) return Refuse(SourceOf(key), "takes a mapping of keys such as cert-file");
      for (const auto& entry : value) {
        ReadSectionEntry(name == kEtcdPeerSection, entry.first, entry.second);
      }
    } else if (std::ranges::any_of(kEtcdSectionKeys, is_in_section)) {
      Refuse(SourceOf(key), fmt::format("does not apply at the top level: move it into {} or {}",
                                        kEtcdClientSection, kEtcdPeerSection));
    } else if (flag != nullptr) {
      ReadValue(*flag, key, value);
    } else if (name == "socket-options") {
      settings_.Set("socket-reuse-port", "true", SourceOf(key));
    } else if (name == "discovery-config") {
      settings_.Set("discovery-endpoints", "true", SourceOf(key));
    } else if (value.IsMap() || name == "<<") {
      // It may hold the security settings.
      Refuse(SourceOf(key), fmt::format("unknown section: did you mean {} or {}?",
                                        kEtcdClientSection, kEtcdPeerSection));
    } else {
      ReportUnknownEtcdName(settings_, name, SourceOf(key));
    }
  }

  void ReadSectionEntry(bool for_peers, const YAML::Node& key, const YAML::Node& value) {
    if (IsBlank(value)) return;
    const auto found =
        std::ranges::find(kEtcdSectionKeys, ToLowerAscii(key.Scalar()), &EtcdSectionKey::key);
    std::string name;
    if (found != std::end(kEtcdSectionKeys)) {
      name = for_peers ? found->for_peers : found->for_clients;
    }
    if (name.empty())
      return Refuse(SourceOf(key), "unknown security setting: correct or remove it");
    const EtcdFlag* const flag = FindEtcdFlag(name);
    ReadValue(flag != nullptr ? *flag : EtcdFlag{.name = name}, key, value);
  }

  void ReadValue(const EtcdFlag& flag, const YAML::Node& key, const YAML::Node& value) {
    std::vector<std::string> items;
    if (value.IsScalar()) items.push_back(value.Scalar());
    if (value.IsSequence()) {
      for (const YAML::Node& item : value) {
        if (item.IsScalar()) items.push_back(item.Scalar());
      }
    }
    if (items.size() < value.size()) return Refuse(SourceOf(key), "takes a value or a list");
    std::string text = fmt::format("{}", fmt::join(items, ","));
    if (bool on = false;
        flag.kind == EtcdFlag::Kind::kBool && YAML::convert<bool>::decode(value, on)) {
      text = on ? "true" : "false";
    } else if (flag.kind == EtcdFlag::Kind::kDuration) {
      // In the file, a duration without a unit counts nanoseconds.
      if (const StatusOr<std::uint64_t> nanoseconds = ParseUnsigned(text); nanoseconds.ok()) {
        text = fmt::format("{}ms", *nanoseconds / 1'000'000);
      }
    }
    SetEtcdFlag(settings_, flag, text, SourceOf(key));
  }

  const std::string path_;
  EtcdSettings& settings_;
};

// Returns the settings of the file, with messages about those of `outside`, which do not apply.
EtcdSettings ReplaceWithEtcdFile(const std::string& path, EtcdSettings outside) {
  EtcdSettings settings;
  settings.mistakes() = std::move(outside.mistakes());
  settings.warnings() = std::move(outside.warnings());
  if (!EtcdFileReader(path, settings).Read()) return settings;
  for (const auto& [name, value] : outside.values()) {
    const auto same = settings.values().find(name);
    if (value.taken || value.text.empty() ||
        (same != settings.values().end() && same->second.text == value.text)) {
      continue;
    }
    const bool security = FindEtcdFlag(name)->security;
    (security ? settings.mistakes() : settings.warnings())
        .push_back(fmt::format("{}: does not apply beside a configuration file: move it into {}",
                               value.source, path));
  }
  return settings;
}

}  // namespace

EtcdInput ReadEtcdInput(const std::vector<std::string>& arguments,
                        const std::map<std::string, std::string>& environment) {
  EtcdInput input;
  ReadEtcdArguments(arguments, input);
  input.version = input.settings.TakeIsOn("version");
  if (input.help || input.version) return input;
  const auto variable = environment.find("ETCD_CONFIG_FILE");
  const std::string path = input.settings.Take("config-file")
                               .value_or(variable == environment.end() ? "" : variable->second);
  ReadEtcdVariables(environment, !path.empty(), input.settings);
  input.settings.Take("config-file");
  if (!path.empty()) input.settings = ReplaceWithEtcdFile(path, std::move(input.settings));
  return input;
}

}  // namespace flotilla
