#include "tests/bench/system.h"

#include <fmt/format.h>

#include <array>

#include "base/random.h"

namespace flotilla::bench {
namespace {

using ValueSet = std::array<std::string, 64>;

ValueSet MakeValues(std::size_t bytes) {
  ValueSet values;
  Random random(7);
  for (std::string& value : values) {
    for (std::size_t i = 0; i < bytes; ++i) value.push_back(static_cast<char>(random.Below(256)));
  }
  return values;
}

ValueSet& Values() {
  static ValueSet values = MakeValues(256);
  return values;
}

}  // namespace

std::string KeyOf(std::uint32_t number) { return fmt::format("bench/{:010}", number); }

const std::string& ValueOf(std::uint32_t number) { return Values()[number % Values().size()]; }

void SetValueBytes(std::size_t bytes) { Values() = MakeValues(bytes); }

}  // namespace flotilla::bench
