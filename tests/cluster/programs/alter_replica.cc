// Gives keys another value in the files of one replica of a stopped node.
//
// usage: alter_replica GROUP_DIRECTORY KEYSPACE_ID KEY...
#include <rocksdb/env.h>

#include <string>
#include <vector>

#include "tests/kv/closed_replica.h"

int main(int argc, char** argv) {
  using namespace flotilla;
  const std::vector<std::string> words(argv, argv + argc);
  CHECK_GE(words.size(), 4u) << "usage: alter_replica GROUP_DIRECTORY KEYSPACE_ID KEY...";
  const kv::KeyspaceId keyspace(static_cast<std::uint32_t>(std::stoul(words[2])));
  kv::ClosedReplica replica(rocksdb::Env::Default(), words[1], /*simulated=*/false);
  for (std::size_t i = 3; i < words.size(); ++i) {
    replica.SetValue(replica.VersionKey(kv::EncodeKey(keyspace, words[i])), "altered");
  }
  return 0;
}
