// Translator: converts the bodies of peer calls between Protocol Buffers and the hand-written forms
// of cluster versions 1 and 2, by decoding one form and encoding the other.
//
// The rest of the node knows only the Protocol Buffers forms. A release that no longer supports
// those versions deletes this folder and the node's use of this class. Any thread.
#pragma once

#include <atomic>
#include <cstdint>

#include "raft/transport/call_translator.h"
#include "shard/api/cluster_version.h"

namespace flotilla::wire_v1 {

class Translator final : public raft::CallTranslator {
 public:
  // Requests are sent in the old forms until this reports kProtobufVersion or later. It may lag
  // behind the cluster, because every node accepts the old forms.
  void SetClusterVersion(ClusterVersion active) { protobuf_active_ = active >= kProtobufVersion; }

  // raft::CallTranslator
  bool sends_legacy() const override;
  const raft::LegacyForm* FindByMethod(std::uint32_t method) const override;
  const raft::LegacyForm* FindByLegacyMethod(std::uint32_t legacy_method) const override;

 private:
  std::atomic<bool> protobuf_active_{false};
};

}  // namespace flotilla::wire_v1
