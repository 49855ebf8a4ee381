// EtcdSnapshotFile: a snapshot as the source of an import. It has only its last revision.
//
// Any thread. The file is mapped into memory, and Open() has checked all of it.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "archive/etcd/snapshot_reader.h"
#include "cmd/kvctl/transfer/etcd_data.h"

namespace flotilla::kvctl {

class EtcdSnapshotFile final : public EtcdData {
 public:
  // Errors name the file.
  static StatusOr<std::unique_ptr<EtcdSnapshotFile>> Open(const std::string& path,
                                                          archive::HashCheck check);
  ~EtcdSnapshotFile() override;
  EtcdSnapshotFile(const EtcdSnapshotFile&) = delete;
  EtcdSnapshotFile& operator=(const EtcdSnapshotFile&) = delete;

  const archive::EtcdSnapshot& content() const { return content_; }

  StatusOr<std::int64_t> Revision() override { return content_.revision; }
  Status Scan(std::int64_t revision, const Visitor& visit) override;
  StatusOr<std::optional<mvccpb::KeyValue>> Get(const std::string& key,
                                                std::int64_t revision) override;
  StatusOr<std::vector<std::int64_t>> LeaseIds() override;
  StatusOr<std::chrono::seconds> GrantedTtl(std::int64_t lease) override;

 private:
  EtcdSnapshotFile() = default;

  Status Load(const std::string& path, archive::HashCheck check);

  int descriptor_ = -1;
  std::string_view mapped_;
  archive::EtcdSnapshot content_;
};

}  // namespace flotilla::kvctl
