#include "client/fence.h"

#include <gtest/gtest.h>

namespace flotilla::client {
namespace {

TEST(FenceText, KeepsEveryByteOfTheKey) {
  Fence fence{.keyspace = "orders", .token = UINT64_MAX};
  for (int byte = 255; byte >= 0; --byte) fence.key += static_cast<char>(byte);
  EXPECT_EQ(ParseFence(FormatFence(fence)).value(), fence);
  EXPECT_EQ(FormatFence({.key = "a b/1", .token = 7}), "default:a%20b/1:7");
}

TEST(FenceText, RefusesOtherText) {
  for (const char* const text : {"", "7", "k:7", "s::7", "s:k:", "s:k:0", "s:k:7x", "s:k:-7",
                                 "s:k%2:7", "s:%zz:7", "s:k:18446744073709551616"}) {
    EXPECT_EQ(ReasonOf(ParseFence(text).status()), Reason::kBadRequest) << text;
  }
}

}  // namespace
}  // namespace flotilla::client
