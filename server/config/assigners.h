// Functions that parse the text of an option into a field of Config. The arguments of each are the
// members that lead to the field.
#pragma once

#include <fmt/format.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/text_input.h"
#include "base/units.h"
#include "server/config/config.h"

namespace flotilla::assigners {

using Assign = std::function<Status(Config&, const std::string&)>;

inline std::string Keyword(const std::string& text) { return ToLowerAscii(TrimSpace(text)); }

template <class Field>
Field& FieldOf(Config& config, Field Config::* field) {
  return config.*field;
}

template <class Section, class Field>
Field& FieldOf(Config& config, Section Config::* section, Field Section::* field) {
  return (config.*section).*field;
}

template <class... Members>
Assign Text(Members... path) {
  return [path...](Config& config, const std::string& text) {
    FieldOf(config, path...) = text;
    return absl::OkStatus();
  };
}

template <class... Members>
Assign Size(Members... path) {
  return [path...](Config& config, const std::string& text) -> Status {
    ASSIGN_OR_RETURN(FieldOf(config, path...), ParseSize(text));
    return absl::OkStatus();
  };
}

template <class... Members>
Assign SizeOrAuto(Members... path) {
  return [path...](Config& config, const std::string& text) -> Status {
    FieldOf(config, path...) = std::nullopt;
    return text == "auto" ? absl::OkStatus() : Size(path...)(config, text);
  };
}

template <class... Members>
Assign Time(Members... path) {
  return [path...](Config& config, const std::string& text) -> Status {
    ASSIGN_OR_RETURN(FieldOf(config, path...), ParseDuration(text));
    return absl::OkStatus();
  };
}

template <class... Members>
Assign Number(Members... path) {
  return [path...](Config& config, const std::string& text) -> Status {
    ASSIGN_OR_RETURN(const std::uint64_t number, ParseUnsigned(text));
    if (number > UINT32_MAX) {
      return Error(
          Reason::kBadRequest,
          fmt::format("`{}` is too large: write a whole number up to {}", text, UINT32_MAX));
    }
    FieldOf(config, path...) = static_cast<std::uint32_t>(number);
    return absl::OkStatus();
  };
}

template <class... Members>
Assign Switch(Members... path) {
  return [path...](Config& config, const std::string& text) -> Status {
    const std::string word = Keyword(text);
    const bool on = word == "true" || word == "yes" || word == "on" || word == "1";
    if (!on && word != "false" && word != "no" && word != "off" && word != "0") {
      return Error(Reason::kBadRequest, fmt::format("`{}` is neither true nor false", text));
    }
    FieldOf(config, path...) = on;
    return absl::OkStatus();
  };
}

// One of a few words. `expected` continues "is not".
template <class Field, class... Members>
Assign Choice(std::vector<std::pair<const char*, Field>> choices, const char* expected,
              Members... path) {
  return [=](Config& config, const std::string& text) -> Status {
    for (const auto& [word, value] : choices) {
      if (Keyword(text) != word) continue;
      FieldOf(config, path...) = value;
      return absl::OkStatus();
    }
    return Error(Reason::kBadRequest, fmt::format("`{}` is not {}", text, expected));
  };
}

}  // namespace flotilla::assigners
