#include "cmd/kvctl/transfer/etcd_import.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <memory>

#include "base/revisions.h"
#include "cmd/kvctl/cli/hints.h"
#include "cmd/kvctl/cli/password_source.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/table.h"
#include "cmd/kvctl/transfer/etcd_migration.h"
#include "cmd/kvctl/transfer/etcd_scan.h"
#include "cmd/kvctl/transfer/transfer_support.h"
#include "shard/api/leases.h"

namespace flotilla::kvctl {
namespace {

// A failed write costs a comparison of all keys, so it may wait out a failover.
constexpr Duration kEtcdImportTimeoutMin = std::chrono::seconds(30);
constexpr std::uint64_t kShownViolationsMax = 20;
// A lease's capacity is between these, depending on the hashes of its keys.
constexpr std::uint64_t kLeaseKeysAssured = 10'000;
constexpr std::uint64_t kLeaseKeysRefused = 20'000;

std::string EtcdImportHint(const Status& error) {
  const Reason reason = ReasonOf(error);
  if (!IsEtcdError(error)) return reason == Reason::kConditionFailed ? "" : HintFor(error);
  switch (reason) {
    case Reason::kUnauthenticated:
    case Reason::kPermissionDenied:
      return "pass --etcd-user with a user that may read all keys, and its password in "
             "--etcd-password-file or KVCTL_ETCD_PASSWORD";
    case Reason::kTimestampTooOld:
      return "compact etcd less often during the import";
    case Reason::kDeadlineExceeded:
      return "check etcd's health, or allow more time with --timeout";
    default:
      return "check that --from-etcd names the client URLs of one running etcd; for TLS, check "
             "--etcd-cacert, --etcd-cert and --etcd-key";
  }
}

class EtcdImport {
 public:
  EtcdImport(Session& session, const EtcdImportFlags& flags, bool dry_run)
      : session_(session),
        flags_(flags),
        dry_run_(dry_run),
        keyspace_(session.flags.keyspace.empty() ? "etcd" : session.flags.keyspace) {}

  void Run() {
    const Status status = Import();
    if (status.ok()) return;
    std::string hint =
        writing_ ? "the import is incomplete: run it again with --replace" : "nothing was written";
    if (const std::string more = EtcdImportHint(status); !more.empty()) hint += "; " + more;
    session_.Fail(status, hint);
  }

 private:
  using Directory = v1::Directory::Stub;

  Status Import() {
    RETURN_IF_ERROR(CheckFlags());
    RETURN_IF_ERROR(OpenSource());
    ASSIGN_OR_RETURN(result_.source_revision, source_->Revision());
    ASSIGN_OR_RETURN(admin_, session_.Admin());
    ASSIGN_OR_RETURN(options_, session_.ClientOptions());
    options_.keyspace = keyspace_;
    options_.timeout = std::max(options_.timeout, kEtcdImportTimeoutMin);
    options_.wait_for_ready = true;
    ASSIGN_OR_RETURN(destination_, client::Client::Create(options_));
    RETURN_IF_ERROR(CheckDestination());
    RETURN_IF_ERROR(dry_run_ ? Survey() : Migrate());
    Report();
    if (violations_ == 0) return absl::OkStatus();
    return Error(Reason::kLimitExceeded,
                 fmt::format("Flotilla cannot store {} of etcd's keys and leases", violations_));
  }

  Status CheckFlags() const {
    const GlobalFlags& global = session_.flags;
    if (global.keyspace_given && global.keyspace.empty()) {
      return Error(Reason::kBadRequest, "--keyspace is empty; is a shell variable not set?");
    }
    if (global.at != 0) return Error(Reason::kBadRequest, "--at cannot be used with --from-etcd");
    if (flags_.user.find(':') == std::string::npos) return absl::OkStatus();
    return Error(Reason::kBadRequest,
                 "--etcd-user takes only a name, because other users can read the command line: "
                 "pass the password in --etcd-password-file or KVCTL_ETCD_PASSWORD");
  }

  Status OpenSource() {
    EtcdSource::Options options;
    options.endpoints = flags_.endpoints.value_or("");
    options.tls = flags_.tls;
    options.user = flags_.user;
    ASSIGN_OR_RETURN(options.timeout, session_.Timeout());
    if (!flags_.user.empty()) {
      const PasswordSource password{.option = "--etcd-password-file",
                                    .file = flags_.password_file,
                                    .variable = "KVCTL_ETCD_PASSWORD"};
      ASSIGN_OR_RETURN(options.password, password.Read("etcd password of " + Escape(flags_.user)));
    }
    ASSIGN_OR_RETURN(source_, EtcdSource::Open(options));
    return absl::OkStatus();
  }

  Status CheckDestination() {
    ASSIGN_OR_RETURN(const auto status, admin_->Cluster(&v1::Cluster::Stub::Status, {}));
    if (status.node().cluster_id() == source_->cluster_id()) {
      return Error(Reason::kBadRequest, "--from-etcd names the destination cluster itself");
    }
    v1::ListKeyspacesRequest request;
    request.set_name(keyspace_);
    const auto found = admin_->Directory(&Directory::ListKeyspaces, request);
    exists_ = ReasonOf(found.status()) != Reason::kKeyspaceNotFound;
    if (exists_) {
      RETURN_IF_ERROR(found.status());
      RETURN_IF_ERROR(CheckKeyspace(found->keyspaces(0)));
    }
    if (result_.source_revision < revision_) return absl::OkStatus();
    return Error(Reason::kConditionFailed,
                 fmt::format("etcd's revision {} is not below revision {} of keyspace {}, so its "
                             "clients would see revisions go back",
                             result_.source_revision, revision_, keyspace_));
  }

  Status CheckKeyspace(const v1::Keyspace& keyspace) {
    if (keyspace.revision_origin() == 0) {
      return Error(Reason::kBadRequest,
                   fmt::format("keyspace {} has no revisions: import into a new keyspace, or one "
                               "from `kvctl keyspace create --revisions`",
                               keyspace_));
    }
    ASSIGN_OR_RETURN(const Timestamp now, FetchClusterTimestamp(session_));
    revision_ = Revisions(Timestamp(keyspace.revision_origin())).Of(now);
    client::Scanner scanner = destination_->Scan({.keys_only = true, .limit = 1});
    if (flags_.replace || !scanner.Next()) return scanner.status();
    return Error(Reason::kConditionFailed,
                 fmt::format("keyspace {} is not empty: add --replace to overwrite it and to "
                             "delete the keys that etcd does not have",
                             keyspace_));
  }

  Status Migrate() {
    if (!exists_) {
      v1::CreateKeyspaceRequest create;
      create.set_name(keyspace_);
      create.set_revisions(true);
      ASSIGN_OR_RETURN(const auto created, admin_->Directory(&Directory::CreateKeyspace, create));
      if (created.keyspace().revision_origin() == 0) {
        return Error(Reason::kVersionMismatch,
                     fmt::format("this cluster's release has no revisions: drop the new keyspace "
                                 "{}, and upgrade the cluster",
                                 keyspace_));
      }
    }
    ASSIGN_OR_RETURN(const auto native_leases, client::Leases::Create(options_));
    EtcdLeases leases(*source_, *native_leases, options_, flags_.replace);
    writing_ = true;
    ASSIGN_OR_RETURN(result_,
                     MigrateEtcd(session_, *source_, *destination_, leases, flags_.follow));
    // A client that resumes from one of etcd's revisions must list again.
    v1::AlterKeyspaceRequest compact;
    compact.set_name(keyspace_);
    compact.set_compact(true);
    ASSIGN_OR_RETURN(const auto compacted, admin_->Directory(&Directory::AlterKeyspace, compact));
    revision_ = compacted.keyspace().compacted_revision();
    return absl::OkStatus();
  }

  void NoteViolation(TransferProgress& progress, std::string_view text) {
    progress.Clear();
    if (++violations_ <= kShownViolationsMax) session_.Warn(text);
  }

  // The dry run. Each page is read at the present revision, so a compaction cannot interrupt it.
  Status Survey() {
    TransferProgress progress(session_);
    std::map<std::int64_t, std::uint64_t> keys_by_lease;
    client::Scanner present = destination_->Scan({.keys_only = true});
    bool has_row = exists_ && present.Next();
    std::uint64_t extra_keys = 0;
    RETURN_IF_ERROR(ScanEtcd(*source_, /*revision=*/0, [&](const mvccpb::KeyValue& pair) {
      for (; has_row && present.row().key <= pair.key(); has_row = present.Next()) {
        if (present.row().key != pair.key()) ++extra_keys;
      }
      ++result_.counts.keys;
      result_.counts.bytes += pair.key().size() + pair.value().size();
      ++keys_by_lease[pair.lease()];
      if (const Status fits = CheckEtcdLimits(pair); !fits.ok())
        NoteViolation(progress, MessageOf(fits));
      if (!progress.Due()) return absl::OkStatus();
      progress.Show(fmt::format("checking: {} keys", result_.counts.keys));
      return progress.CheckInterrupt();
    }));
    for (; has_row; has_row = present.Next()) ++extra_keys;
    progress.Clear();
    if (exists_) RETURN_IF_ERROR(present.status());
    if (extra_keys > 0) {
      session_.Warn(fmt::format(
          "--replace would delete {} of the keys in keyspace {}, which etcd does not have",
          extra_keys, keyspace_));
    }
    return SurveyLeases(std::move(keys_by_lease), progress);
  }

  Status SurveyLeases(std::map<std::int64_t, std::uint64_t> keys_by_lease,
                      TransferProgress& progress) {
    ASSIGN_OR_RETURN(const auto ids, source_->LeaseIds());
    result_.leases = ids.size();
    for (const std::int64_t id : ids) {
      RETURN_IF_ERROR(progress.CheckInterrupt());
      ASSIGN_OR_RETURN(const auto ttl, source_->GrantedTtl(id));
      if (ttl > std::chrono::floor<std::chrono::seconds>(kLeaseTtlMax)) {
        session_.Warn(fmt::format("the TTL of lease {:x} would be lowered to 365 days", id));
      }
      const std::uint64_t keys = keys_by_lease[id];
      if (keys <= kLeaseKeysAssured) continue;
      const std::string text = fmt::format("lease {:x} has {} keys, and only {} are sure to fit",
                                           id, keys, kLeaseKeysAssured);
      keys < kLeaseKeysRefused ? session_.Warn(text) : NoteViolation(progress, text);
    }
    return absl::OkStatus();
  }

  void Report() {
    const std::pair<const char*, std::uint64_t> numbers[] = {
        {"keys", result_.counts.keys},
        {"bytes", result_.counts.bytes},
        {"leases", result_.leases},
        {"changes", result_.changes},
        {"source_revision", result_.source_revision},
        {"revision", revision_}};
    const Format format = session_.FormatFor(false);
    if (format == Format::kJson) {
      JsonObject json;
      json.Text("keyspace", keyspace_);
      for (const auto& [name, number] : numbers) json.Number64(name, number);
      json.Number64("beyond_limits", violations_).Bool("verified", flags_.follow);
      json.Bool("source_changed", result_.source_changed).Bool("dry_run", dry_run_);
      session_.PrintLine(json.str());
      return;
    }
    const char* const outcome = dry_run_        ? "would import"
                                : flags_.follow ? "imported and verified"
                                                : "imported";
    if (format == Format::kTable) {
      Table table({"field", "value"});
      table.Add({"result", outcome});
      table.Add({"keyspace", keyspace_});
      for (const auto& [name, number] : numbers) table.Add({name, std::to_string(number)});
      session_.Print(table.Render(session_.Color()));
      return;
    }
    session_.PrintLine(fmt::format(
        "{} {} key{} and {} lease{} from revision {} into keyspace {} at revision {}", outcome,
        result_.counts.keys, result_.counts.keys == 1 ? "" : "s", result_.leases,
        result_.leases == 1 ? "" : "s", result_.source_revision, keyspace_, revision_));
  }

  Session& session_;
  const EtcdImportFlags& flags_;
  const bool dry_run_;
  const std::string keyspace_;
  std::unique_ptr<EtcdSource> source_;
  client::Admin* admin_ = nullptr;
  client::ClientOptions options_;
  std::unique_ptr<client::Client> destination_;
  // Whether the keyspace existed before, and its last known revision.
  bool exists_ = false;
  std::int64_t revision_ = kFirstRevision;
  bool writing_ = false;
  EtcdImportResult result_;
  // The keys and leases that a dry run has found beyond Flotilla's limits.
  std::uint64_t violations_ = 0;
};

}  // namespace

void ImportFromEtcd(Session& session, const EtcdImportFlags& flags, bool dry_run) {
  EtcdImport(session, flags, dry_run).Run();
}

}  // namespace flotilla::kvctl
