// Replication, lag and lost writes, between flotilla.v1 and the node's plain structs. No gRPC here.
#pragma once

#include <google/protobuf/repeated_ptr_field.h>

#include <string>
#include <vector>

#include "base/status.h"
#include "flotilla/v1/cluster.pb.h"
#include "flotilla/v1/directory.pb.h"
#include "shard/api/replica_lag.h"
#include "shard/directory/calls.h"
#include "shard/directory/image.h"
#include "shard/lost_writes/lost_writes_calls.h"

namespace flotilla {

void EncodeDuration(Duration duration, google::protobuf::Duration& out);

void Encode(const ReplicationPolicy& policy, v1::Replication& out);
// What the message gives. BAD_REQUEST.
StatusOr<ReplicationChange> Decode(const v1::Replication& replication);
void Encode(const std::vector<UnsettledNode>& nodes,
            google::protobuf::RepeatedPtrField<v1::UnsettledNode>& out);
void Encode(const ReplicaLag& lag, v1::ReplicaLag& out);

void Encode(const LostListing& listing, v1::ListLostWritesResponse& out);
// `image`: for the names of keyspaces.
void Encode(const LostPage& page, const DirectoryImage& image, v1::ReadLostWritesResponse& out);
// BAD_REQUEST, BAD_TOKEN.
StatusOr<LostRequest> Decode(const v1::ReadLostWritesRequest& request);
StatusOr<LostRequest> Decode(const v1::DiscardLostWritesRequest& request);

// "asynchronously, at most 500ms and 64 MiB behind": for people.
std::string ReplicationText(const ReplicationPolicy& policy);

}  // namespace flotilla
