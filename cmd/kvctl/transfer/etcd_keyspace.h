// EtcdKeyspace: prepares the destination of an import from etcd, so that revisions never fall.
//
// A keyspace's revisions cannot be raised. One whose revisions are below the source's is therefore
// dropped, and created again with the same settings. Main thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "client/client.h"
#include "cmd/kvctl/cli/session.h"
#include "cmd/kvctl/transfer/etcd_data.h"
#include "flotilla/v1/directory.pb.h"
#include "shard/api/lease_space.h"

namespace flotilla::kvctl {

class EtcdKeyspace {
 public:
  // `options` name the keyspace. `source_origin` is the revision origin of the Flotilla keyspace
  // that the source's data was once saved from, or zero. The references must outlive it.
  EtcdKeyspace(Session& session, client::Admin& admin, client::ClientOptions options,
               EtcdData& source, Timestamp source_origin, bool replace)
      : session_(session),
        admin_(admin),
        options_(std::move(options)),
        source_(source),
        source_origin_(source_origin),
        replace_(replace) {}

  // Fails unless the import may use the keyspace. It changes nothing.
  Status Check();
  // After Check(): creates the keyspace if it is missing or its revisions are too low.
  Status Prepare();

  // These describe the state at the last of those calls.
  bool exists() const { return found_.has_value(); }
  LeaseSpace lease_space() const { return {found_ ? found_->lease_id_mask() : 0}; }
  bool is_tenant() const { return found_ && found_->own_leases(); }
  // Zero without a limit.
  std::uint64_t quota_bytes() const { return found_ ? found_->quota().bytes() : 0; }
  bool is_too_low() const { return exists() && revision_ <= floor_; }
  // If the keyspace is missing, it is about the first revision that it would have.
  std::int64_t revision() const { return revision_; }

 private:
  const std::string& name() const { return options_.keyspace; }
  StatusOr<std::optional<v1::Keyspace>> Find();
  Status CheckUsable(const v1::Keyspace& keyspace);
  Status CopySettings(const v1::Keyspace& keyspace);
  Status Drop(std::uint32_t id);
  Status Create();

  Session& session_;
  client::Admin& admin_;
  const client::ClientOptions options_;
  EtcdData& source_;
  const Timestamp source_origin_;
  const bool replace_;
  std::optional<v1::Keyspace> found_;
  std::int64_t revision_ = 0;
  // The highest revision that a client of the source may have seen.
  std::int64_t floor_ = 0;
  v1::CreateKeyspaceRequest create_;
};

}  // namespace flotilla::kvctl
