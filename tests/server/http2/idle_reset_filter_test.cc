#include "server/http2/idle_reset_filter.h"

#include <gtest/gtest.h>

#include <string>

namespace flotilla::http2 {
namespace {

std::string FrameOfType(char type, char stream, const std::string& payload) {
  return std::string{0, 0, static_cast<char>(payload.size()), type, 0, 0, 0, 0, stream} + payload;
}

TEST(IdleResetFilter, DropsOnlyTheResetsOfIdleStreamsHoweverTheBytesArrive) {
  const auto reset = [](char stream) { return FrameOfType(3, stream, "code"); };
  const std::string first = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + FrameOfType(4, 0, "");
  // A payload that looks like a reset stays, and so does a malformed reset.
  const std::string middle = FrameOfType(1, 3, "headers") + FrameOfType(0, 3, reset(9)) + reset(1) +
                             reset(3) + FrameOfType(3, 9, "short");
  const std::string last = FrameOfType(4, 0, "");
  const std::string input = first + reset(1) + middle + reset(5) + reset(7) + last;
  for (std::size_t piece = 1; piece <= input.size(); ++piece) {
    IdleResetFilter filter;
    std::string output;
    const auto pass = [&](std::string_view bytes) { return !output.append(bytes).empty(); };
    for (std::size_t at = 0; at < input.size(); at += piece)
      ASSERT_TRUE(filter.Feed(std::string_view(input).substr(at, piece), pass));
    ASSERT_EQ(output, first + middle + last) << piece;
  }
}

}  // namespace
}  // namespace flotilla::http2
