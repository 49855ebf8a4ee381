// Constructs a part from braced arguments, which std::make_unique cannot forward.
#pragma once

#include <memory>
#include <utility>

namespace flotilla {

template <class Part>
void MakePart(std::unique_ptr<Part>& part, typename Part::World world) {
  part = std::make_unique<Part>(std::move(world));
}
template <class Part, class Options = typename Part::Options>
void MakePart(std::unique_ptr<Part>& part, Options options, typename Part::World world) {
  part = std::make_unique<Part>(std::move(options), std::move(world));
}

}  // namespace flotilla
