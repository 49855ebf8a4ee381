// The tasks that serve etcd's methods. Each checks its request and the caller's rights on its keys,
// and may take the request's contents. Lane's strand.
#pragma once

#include "etcd/election.pb.h"
#include "etcd/lock.pb.h"
#include "server/etcd/api/context.h"

namespace flotilla::etcd {

// kv_methods.cc
Task<Status> Range(Context* context, pb::RangeRequest* request, pb::RangeResponse* response);
Task<Status> RangeStream(Context* context);
Task<Status> Put(Context* context, pb::PutRequest* request, pb::PutResponse* response);
Task<Status> DeleteRange(Context* context, pb::DeleteRangeRequest* request,
                         pb::DeleteRangeResponse* response);
Task<Status> Txn(Context* context, pb::TxnRequest* request, pb::TxnResponse* response);
Task<Status> Compact(Context* context, pb::CompactionRequest* request,
                     pb::CompactionResponse* response);

// watch_session.cc
Task<Status> Watch(Context* context);

// lease_methods.cc
// Under etcd's rules, a user may use another's lease with the permission on all its keys.
bool ChecksLeaseKeys(const Context& context);
Task<Status> CheckLeaseKeys(const Context* context, std::int64_t id, auth::Permission permission);
Task<Status> LeaseGrant(Context* context, pb::LeaseGrantRequest* request,
                        pb::LeaseGrantResponse* response);
Task<Status> LeaseRevoke(Context* context, pb::LeaseRevokeRequest* request,
                         pb::LeaseRevokeResponse* response);
Task<Status> LeaseKeepAlive(Context* context);
Task<Status> LeaseTimeToLive(Context* context, pb::LeaseTimeToLiveRequest* request,
                             pb::LeaseTimeToLiveResponse* response);
Task<Status> LeaseLeases(Context* context, pb::LeaseLeasesRequest* request,
                         pb::LeaseLeasesResponse* response);

// lock_methods.cc
Task<Status> Lock(Context* context, v3lockpb::LockRequest* request,
                  v3lockpb::LockResponse* response);
Task<Status> Unlock(Context* context, v3lockpb::UnlockRequest* request,
                    v3lockpb::UnlockResponse* response);
Task<Status> Campaign(Context* context, v3electionpb::CampaignRequest* request,
                      v3electionpb::CampaignResponse* response);
Task<Status> Proclaim(Context* context, v3electionpb::ProclaimRequest* request,
                      v3electionpb::ProclaimResponse* response);
Task<Status> Leader(Context* context, v3electionpb::LeaderRequest* request,
                    v3electionpb::LeaderResponse* response);
Task<Status> Observe(Context* context);
Task<Status> Resign(Context* context, v3electionpb::ResignRequest* request,
                    v3electionpb::ResignResponse* response);

// cluster_methods.cc
Task<Status> MemberList(Context* context, pb::MemberListRequest* request,
                        pb::MemberListResponse* response);
Task<Status> MemberAdd(Context* context, pb::MemberAddRequest* request,
                       pb::MemberAddResponse* response);
Task<Status> MemberRemove(Context* context, pb::MemberRemoveRequest* request,
                          pb::MemberRemoveResponse* response);
Task<Status> MemberUpdate(Context* context, pb::MemberUpdateRequest* request,
                          pb::MemberUpdateResponse* response);
Task<Status> MemberPromote(Context* context, pb::MemberPromoteRequest* request,
                           pb::MemberPromoteResponse* response);

// maintenance_methods.cc
Task<Status> MemberStatus(Context* context, pb::StatusRequest* request,
                          pb::StatusResponse* response);
Task<Status> Defragment(Context* context, pb::DefragmentRequest* request,
                        pb::DefragmentResponse* response);
Task<Status> Hash(Context* context, pb::HashRequest* request, pb::HashResponse* response);
Task<Status> HashKV(Context* context, pb::HashKVRequest* request, pb::HashKVResponse* response);
Task<Status> MoveLeader(Context* context, pb::MoveLeaderRequest* request,
                        pb::MoveLeaderResponse* response);

// alarms.cc
Task<Status> Alarm(Context* context, pb::AlarmRequest* request, pb::AlarmResponse* response);

// snapshot_method.cc
Task<Status> SaveSnapshot(Context* context);

// auth_methods.cc
Task<Status> Authenticate(Context* context, pb::AuthenticateRequest* request,
                          pb::AuthenticateResponse* response);
Task<Status> AuthStatus(Context* context, pb::AuthStatusRequest* request,
                        pb::AuthStatusResponse* response);
Task<Status> AuthEnable(Context* context, pb::AuthEnableRequest* request,
                        pb::AuthEnableResponse* response);
Task<Status> AuthDisable(Context* context, pb::AuthDisableRequest* request,
                         pb::AuthDisableResponse* response);
Task<Status> UserAdd(Context* context, pb::AuthUserAddRequest* request,
                     pb::AuthUserAddResponse* response);
Task<Status> UserGet(Context* context, pb::AuthUserGetRequest* request,
                     pb::AuthUserGetResponse* response);
Task<Status> UserList(Context* context, pb::AuthUserListRequest* request,
                      pb::AuthUserListResponse* response);
Task<Status> UserDelete(Context* context, pb::AuthUserDeleteRequest* request,
                        pb::AuthUserDeleteResponse* response);
Task<Status> UserChangePassword(Context* context, pb::AuthUserChangePasswordRequest* request,
                                pb::AuthUserChangePasswordResponse* response);
Task<Status> UserGrantRole(Context* context, pb::AuthUserGrantRoleRequest* request,
                           pb::AuthUserGrantRoleResponse* response);
Task<Status> UserRevokeRole(Context* context, pb::AuthUserRevokeRoleRequest* request,
                            pb::AuthUserRevokeRoleResponse* response);
Task<Status> RoleAdd(Context* context, pb::AuthRoleAddRequest* request,
                     pb::AuthRoleAddResponse* response);
Task<Status> RoleGet(Context* context, pb::AuthRoleGetRequest* request,
                     pb::AuthRoleGetResponse* response);
Task<Status> RoleList(Context* context, pb::AuthRoleListRequest* request,
                      pb::AuthRoleListResponse* response);
Task<Status> RoleDelete(Context* context, pb::AuthRoleDeleteRequest* request,
                        pb::AuthRoleDeleteResponse* response);
Task<Status> RoleGrantPermission(Context* context, pb::AuthRoleGrantPermissionRequest* request,
                                 pb::AuthRoleGrantPermissionResponse* response);
Task<Status> RoleRevokePermission(Context* context, pb::AuthRoleRevokePermissionRequest* request,
                                  pb::AuthRoleRevokePermissionResponse* response);

}  // namespace flotilla::etcd
