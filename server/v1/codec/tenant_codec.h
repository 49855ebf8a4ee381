// Between the tenants of flotilla.v1.Auth and the directory. The functions are pure.
#pragma once

#include <string>

#include "flotilla/v1/auth.pb.h"
#include "shard/directory/calls.h"

namespace flotilla {

// BAD_REQUEST if the settings do not suit the etcd API.
StatusOr<CreateKeyspaceCall> DecodeTenantKeyspace(v1::CreateKeyspaceRequest request,
                                                  const DirectoryImage& image);
// Whether a new tenant may take the existing keyspace of its name.
Status CheckAdoptable(const DirectoryImage& image, const std::string& name);

// Only the tenant `name`, unless that is empty. ROLE_NOT_FOUND.
Status ListTenants(const DirectoryImage& image, const std::string& name,
                   v1::ListTenantsResponse& out);

}  // namespace flotilla
