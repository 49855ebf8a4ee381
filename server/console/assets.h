// The console's static files. The build bundles them from web/ and generates the definition.
#pragma once

#include <span>
#include <string_view>

namespace flotilla::console {

struct Asset {
  // "/" is the page itself.
  std::string_view path;
  std::string_view content_type;
  std::string_view content;
  std::string_view gzipped;
};

// Empty in a build with FLOTILLA_CONSOLE=OFF.
std::span<const Asset> Assets();

}  // namespace flotilla::console
