// What CLI11 is to be given of a command line, so that it takes every word for what it is.
#pragma once

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

namespace flotilla {

// In the order that CLI11 wants, the last first. `--name=` has an empty value; CLI11 would take the
// next word for it. What follows `--` is no option.
inline std::vector<std::string> ForParser(const std::vector<std::string>& words) {
  std::vector<std::string> given;
  bool options = true;
  for (const std::string& word : words) {
    options &= word != "--";
    const bool empty =
        options && word.size() > 3 && word.starts_with("--") && word.find('=') == word.size() - 1;
    given.push_back(empty ? word.substr(0, word.size() - 1) : word);
    if (empty) given.emplace_back();
  }
  std::ranges::reverse(given);
  return given;
}

}  // namespace flotilla
