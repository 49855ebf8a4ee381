// ChunkUploader: exports one page and writes it to the backup's location.
//
// With S3, the node that leads the page's shard does both, so the data crosses the network once and
// the nodes work in parallel. This class is both ends of that call. Backup strand.
#pragma once

#include <cstdint>
#include <memory>
#include <set>
#include <string>

#include "node/backup/cluster_access.h"
#include "raft/peer_calls.h"

namespace flotilla {

struct UploadedChunk {
  // Without its block.
  kv::ExportPage page;
  // The size and checksum of the object, which exists only if the page has rows.
  std::uint64_t bytes = 0;
  std::uint32_t crc32c = 0;
  NodeId leader;
};

class ChunkUploader {
 public:
  // Handles PeerMethod::kUploadChunk. The pointers outlive the uploader.
  ChunkUploader(ClusterAccess* cluster, raft::PeerCalls* calls, archive::StoreOpener open_store);

  // One attempt, on `node` if that is not zero. Never use a name twice: an attempt that has failed
  // may still write its object.
  Task<StatusOr<UploadedChunk>> Upload(BackupOperation* operation, NodeId node,
                                       kv::ExportRequest request, std::string name);
  // Ends the uploads that run here for other nodes.
  void Stop();

 private:
  Task<StatusOr<UploadedChunk>> UploadHere(archive::ObjectStore* store, kv::ExportRequest request,
                                           std::string name);
  Task<> Serve(Bytes body, raft::PeerCalls::Reply reply);

  ClusterAccess* const cluster_;
  raft::PeerCalls* const calls_;
  const archive::StoreOpener open_store_;
  std::multiset<std::shared_ptr<archive::ObjectStore>> serving_;
  bool stopped_ = false;
};

}  // namespace flotilla
