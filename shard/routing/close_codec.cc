#include "shard/routing/close_codec.h"

#include "base/coding.h"

namespace flotilla {
namespace {

constexpr std::uint64_t kClosedGroupsMax = 100'000;

}  // namespace

std::string EncodeCloseMessage(const CloseMessage& message) {
  std::string out;
  AppendFixed64(out, message.timestamp.value());
  AppendVarint(out, message.groups.size());
  for (const auto& [group, number] : message.groups) {
    AppendVarint(out, group.value());
    AppendVarint(out, number);
  }
  return out;
}

StatusOr<CloseMessage> DecodeCloseMessage(std::string_view body) {
  Reader reader(body);
  CloseMessage message;
  std::uint64_t timestamp = 0;
  std::uint64_t count = 0;
  bool good = reader.Fixed64(timestamp) && reader.Varint(count) && count <= kClosedGroupsMax;
  message.timestamp = Timestamp(timestamp);
  for (std::uint64_t i = 0; good && i < count; ++i) {
    auto& [group, number] = message.groups.emplace_back();
    good = reader.Varint(group) && reader.Varint(number);
  }
  if (good && reader.empty()) return message;
  return Error(Reason::kBadRequest, "a peer sent a malformed closed-timestamp message");
}

}  // namespace flotilla
