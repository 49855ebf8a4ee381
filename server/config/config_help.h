// The parts of `kvd --help` that do not belong to one option. None depends on the machine, because
// the reference page and the man page are generated from the help.
#pragma once

namespace CLI {  // NOLINT(readability-identifier-naming)
class App;
}

namespace flotilla {

// Sets the description, the examples, the footer and the layout.
void DescribeKvd(CLI::App& app);

// The message for a kvd that was started without any configuration.
extern const char* const kGettingStarted;

}  // namespace flotilla
