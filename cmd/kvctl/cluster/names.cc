#include "cmd/kvctl/cluster/names.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>

#include "base/address.h"
#include "base/text_input.h"
#include "base/units.h"
#include "cmd/kvctl/output/json.h"

namespace flotilla::kvctl {

StatusOr<std::uint64_t> FindNode(Session& session, const std::string& name) {
  std::string_view digits = TrimSpace(name);
  if (digits.starts_with('n') || digits.starts_with('N')) digits.remove_prefix(1);
  if (const auto id = ParseUnsigned(digits); id.ok() && *id != 0) return id;
  const std::string address = ParseAddress(name).value_or(name);
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  ASSIGN_OR_RETURN(const v1::ListNodesResponse nodes, admin->ListNodes());
  for (const v1::MemberStatus& node : nodes.nodes()) {
    if (node.address() == name || node.address() == address) return node.node_id();
  }
  return Error(Reason::kNodeNotFound, fmt::format("no member has the address {}", name));
}

std::string Lower(std::string_view enum_name, std::string_view prefix) {
  std::string name(enum_name.substr(std::min(prefix.size(), enum_name.size())));
  for (char& c : name) c = c == '_' ? ' ' : static_cast<char>(std::tolower(c));
  return name;
}

void Report(Session& session, const JsonObject& json, const std::string& words) {
  session.PrintLine(session.FormatFor(false) == Format::kJson ? json.str() : words);
}

}  // namespace flotilla::kvctl
