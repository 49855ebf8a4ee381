// What etcd 3.4 to 3.6 store in their bbolt file. Integers are big-endian.
//
//   bucket     key                                     value
//   auth       the names below                         a byte, or a u64
//   authRoles  name                                    authpb.Role
//   authUsers  name                                    authpb.User
//   key        revision, and 't' after it if deleted   mvccpb.KeyValue
//   lease      u64 id                                  leasepb.Lease
//   meta       the names below                         a revision, or a u64
//
// A revision is u64 main | '_' | u64 sub. A snapshot is the file followed by its SHA-256.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

namespace flotilla::archive::etcd_format {

inline constexpr std::string_view kAuthBucket = "auth";
inline constexpr std::string_view kKeyBucket = "key";
inline constexpr std::string_view kLeaseBucket = "lease";
inline constexpr std::string_view kMetaBucket = "meta";
inline constexpr std::string_view kRolesBucket = "authRoles";
inline constexpr std::string_view kUsersBucket = "authUsers";

inline constexpr std::string_view kAuthEnabled = "authEnabled";
inline constexpr std::string_view kAuthRevision = "authRevision";

inline constexpr std::string_view kConsistentIndex = "consistent_index";
inline constexpr std::string_view kFinishedCompaction = "finishedCompactRev";
inline constexpr std::string_view kScheduledCompaction = "scheduledCompactRev";
// Only Flotilla writes it, and etcd keeps it: the timestamp that base/revisions.h counts from.
inline constexpr std::string_view kRevisionOrigin = "flotillaRevisionOrigin";

inline constexpr std::size_t kRevisionBytes = 17;
inline constexpr char kRevisionSeparator = '_';
inline constexpr char kTombstoneMark = 't';
inline constexpr std::size_t kHashBytes = 32;
// The shortest TTL that etcd grants by default.
inline constexpr std::int64_t kTtlSecondsMin = 2;

}  // namespace flotilla::archive::etcd_format
