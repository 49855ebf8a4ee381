// Builds bbolt files for the tests and the fuzz target of archive/etcd.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "archive/etcd/bolt_writer.h"
#include "base/coding.h"
#include "etcd/lease.pb.h"
#include "etcd/mvcc.pb.h"

namespace flotilla::archive::test {

using Buckets = std::map<std::string, std::map<std::string, std::string>>;

inline std::string BoltFileOf(const Buckets& buckets) {
  BoltWriter writer;
  for (const auto& [name, pairs] : buckets) {
    for (const auto& [key, value] : pairs) writer.Put(key, value);
    writer.EndBucket(name);
  }
  writer.Finish();
  return writer.Header() + writer.output();
}

inline std::string NumberBytes(std::int64_t number) {
  std::string bytes;
  AppendOrdered64(bytes, static_cast<std::uint64_t>(number));
  return bytes;
}

inline std::string RevisionBytes(std::int64_t main) {
  return NumberBytes(main) + '_' + NumberBytes(0);
}

inline mvccpb::KeyValue PairOf(const std::string& key, const std::string& value,
                               std::int64_t revision, std::int64_t lease = 0) {
  mvccpb::KeyValue pair;
  pair.set_key(key);
  pair.set_value(value);
  pair.set_create_revision(2);
  pair.set_mod_revision(revision);
  pair.set_version(revision - 1);
  pair.set_lease(lease);
  return pair;
}

// At revision 100 it has a=new on lease 7, and c=orphan on a missing lease.
inline Buckets EtcdWithHistory() {
  mvccpb::KeyValue deleted;
  deleted.set_key("b");
  leasepb::Lease lease;
  lease.set_id(7);
  lease.set_ttl(60);
  return {{"authUsers", {{"root", "x"}}},
          {"key",
           {{RevisionBytes(2), PairOf("c", "orphan", 2, 8).SerializeAsString()},
            {RevisionBytes(3), PairOf("a", "old", 3).SerializeAsString()},
            {RevisionBytes(4), PairOf("b", "gone", 4).SerializeAsString()},
            {RevisionBytes(5), PairOf("a", "new", 5, 7).SerializeAsString()},
            {RevisionBytes(6) + 't', deleted.SerializeAsString()},
            {RevisionBytes(100), ""}}},
          {"lease", {{NumberBytes(7), lease.SerializeAsString()}}},
          {"meta", {{"finishedCompactRev", RevisionBytes(2)}}}};
}

}  // namespace flotilla::archive::test
