// Ending the process with a final message, in bounded time.
//
// The message reaches standard error if that works. If it is blocked, the process ends without the
// message, within three seconds at worst. Any thread may call these functions.
#pragma once

#include <functional>
#include <string_view>

namespace flotilla {

// Registers a function that writes out buffered log lines. It runs before the final message, and
// also when other code calls abort(). Call this at most once, early in the life of the process.
void FlushBeforeExit(std::function<void()> flush);

// Exits without running destructors.
[[noreturn]] void ExitWithMessage(int code, std::string_view message);
[[noreturn]] void AbortWithMessage(std::string_view message);

}  // namespace flotilla
