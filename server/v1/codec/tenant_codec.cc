#include "server/v1/codec/tenant_codec.h"

#include <fmt/format.h>

#include <map>
#include <string_view>

#include "node/auth/policy_edits.h"
#include "server/v1/codec/directory_codec.h"
#include "shard/directory/roster.h"
#include "shard/directory/tenancy.h"

namespace flotilla {
namespace {

// As in etcd.
constexpr std::uint64_t kTenantQuotaBytesDefault = std::uint64_t{2} << 30;

}  // namespace

StatusOr<CreateKeyspaceCall> DecodeTenantKeyspace(v1::CreateKeyspaceRequest request,
                                                  const DirectoryImage& image) {
  request.set_revisions(true);
  if (!request.quota().has_bytes()) request.mutable_quota()->set_bytes(kTenantQuotaBytesDefault);
  return Decode(request, image);
}

Status CheckAdoptable(const DirectoryImage& image, const std::string& name) {
  const KeyspaceDescriptor* const keyspace = image.FindKeyspace(name);
  if (keyspace == nullptr || keyspace->dropping) {
    return Error(Reason::kKeyspaceNotFound,
                 fmt::format("there is no keyspace {} to adopt: undrop or restore it first", name));
  }
  if (keyspace->lease_space && !IsLeaseSpaceInUse(image, keyspace->lease_space, keyspace->id))
    return absl::OkStatus();
  return Error(
      Reason::kBadRequest,
      fmt::format("keyspace {} has no leases of its own, so it cannot be a tenant's: create "
                  "a tenant with another name, and copy the keys into it",
                  name));
}

Status ListTenants(const DirectoryImage& image, const std::string& name,
                   v1::ListTenantsResponse& out) {
  if (!name.empty() && !IsTenant(image, name)) return auth::NoSuchTenant(name);
  for (const internal::RosterEntry& entry : RosterOf(image).entries()) {
    const NodeRecord* const node = image.Find(NodeId(entry.node_id()));
    if (node != nullptr && node->role == NodeRole::kActive && !entry.client_urls().empty())
      out.add_etcd_urls(entry.client_urls(0));
  }
  if (image.access() == nullptr) return absl::OkStatus();
  std::map<std::string_view, v1::TenantInfo*> listed;
  for (const internal::StoredRole& role : image.access()->roles()) {
    if (!role.tenant() || (!name.empty() && role.name() != name)) continue;
    v1::TenantInfo* const tenant = listed[role.name()] = out.add_tenants();
    tenant->set_name(role.name());
    const KeyspaceDescriptor* const keyspace = image.FindKeyspace(role.name());
    if (keyspace != nullptr && !keyspace->dropping)
      EncodeWithCount(*keyspace, image, *tenant->mutable_keyspace());
  }
  for (const internal::StoredUser& user : image.access()->users()) {
    const auto found = user.roles().empty() ? listed.end() : listed.find(user.roles(0));
    if (found != listed.end()) found->second->add_users(user.name());
  }
  return absl::OkStatus();
}

}  // namespace flotilla
