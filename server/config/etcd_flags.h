// The flags of etcd 3.4, 3.5 and 3.6, and the values that an operator has given them. Plain data.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace flotilla {

struct EtcdFlag {
  enum class Kind : std::uint8_t { kBool, kNumber, kDuration, kText };

  std::string name;
  Kind kind = Kind::kText;
  // The flag controls access or encryption, so it is honored or refused, and never ignored.
  bool security = false;

  // "ETCD_DATA_DIR"
  std::string Variable() const;
  // Checks Go's syntax for the kind. Returns "true" or "false" for a Boolean, a number in decimal,
  // and other values unchanged.
  StatusOr<std::string> Normalize(std::string_view text) const;
};

const std::vector<EtcdFlag>& EtcdFlags();

// Returns null for an unknown name.
const EtcdFlag* FindEtcdFlag(std::string_view name);

// Holds normalized values by flag name, and collects the messages about them.
//
// It records which values were taken, so that ReportUntaken() can account for all others: no flag
// is dropped silently because the translation does not know it.
class EtcdSettings {
 public:
  struct Value {
    std::string text;
    // The flag, the variable, or the position and key in the file.
    std::string source;
    bool taken = false;
  };

  void Set(const std::string& name, std::string text, std::string source);
  const std::map<std::string, Value>& values() const { return values_; }

  // Returns nothing if the flag is absent or empty.
  std::optional<std::string> Take(const std::string& name);
  std::vector<std::string> TakeList(const std::string& name);
  // Whether the flag has a value other than "" and "false".
  bool TakeIsOn(const std::string& name);

  // The flag itself if it has no value.
  std::string SourceOf(const std::string& name) const;
  void Refuse(const std::string& name, std::string_view message);
  void Warn(const std::string& name, std::string_view message);
  // Refuses the security flags that were not taken, and names the others in one warning.
  void ReportUntaken();

  std::vector<std::string>& mistakes() { return mistakes_; }
  std::vector<std::string>& warnings() { return warnings_; }

 private:
  std::map<std::string, Value> values_;
  std::vector<std::string> mistakes_;
  std::vector<std::string> warnings_;
};

}  // namespace flotilla
