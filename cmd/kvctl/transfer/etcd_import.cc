#include "cmd/kvctl/transfer/etcd_import.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>

#include "cmd/kvctl/cli/hints.h"
#include "cmd/kvctl/cli/password_source.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/table.h"
#include "cmd/kvctl/transfer/etcd_keyspace.h"
#include "cmd/kvctl/transfer/etcd_migration.h"
#include "cmd/kvctl/transfer/etcd_snapshot_file.h"
#include "cmd/kvctl/transfer/etcd_users.h"
#include "cmd/kvctl/transfer/transfer_support.h"
#include "shard/api/leases.h"

namespace flotilla::kvctl {
namespace {

// A failed write costs a comparison of all keys, so it may wait out a failover.
constexpr Duration kEtcdImportTimeoutMin = std::chrono::seconds(30);
constexpr std::uint64_t kShownViolationsMax = 20;

std::string EtcdImportHint(const Status& error) {
  const Reason reason = ReasonOf(error);
  if (MessageOf(error).contains("decompress it first")) return "";
  if (reason == Reason::kBackupDamaged) return "copy the file again, or use another snapshot";
  if (reason == Reason::kQuotaExceeded)
    return "first raise the quota with `kvctl keyspace alter NAME --quota-bytes SIZE`";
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
    if (flags_.users) hint = "users and roles are copied all at once or not at all";
    if (const std::string more = EtcdImportHint(status); !more.empty()) hint += "; " + more;
    session_.Fail(status, hint);
  }

 private:
  using Directory = v1::Directory::Stub;

  Status Import() {
    RETURN_IF_ERROR(CheckFlags());
    if (flags_.users) {
      ASSIGN_OR_RETURN(const auto file, OpenFile());
      return ImportEtcdUsers(session_, file->content(), keyspace_, dry_run_);
    }
    RETURN_IF_ERROR(flags_.snapshot ? OpenSnapshot() : OpenEtcd());
    ASSIGN_OR_RETURN(result_.source_revision, source_->Revision());
    if (etcd_ != nullptr) RETURN_IF_ERROR(etcd_->CheckEndpoints());
    ASSIGN_OR_RETURN(admin_, session_.Admin());
    ASSIGN_OR_RETURN(options_, session_.ClientOptions());
    options_.keyspace = keyspace_;
    options_.timeout = std::max(options_.timeout, kEtcdImportTimeoutMin);
    options_.wait_for_ready = true;
    RETURN_IF_ERROR(CheckCluster());
    EtcdKeyspace keyspace(session_, *admin_, options_, *source_, source_origin_, flags_.replace);
    RETURN_IF_ERROR(keyspace.Check());
    if (!uncopied_accounts_.empty()) {
      session_.Warn(uncopied_accounts_ + (keyspace.is_tenant() ? "" : ": --users copies them"));
    }
    // A file is cheap to read twice, and a copy that exceeds the quota would block all puts.
    if (dry_run_ || flags_.snapshot || keyspace.quota_bytes() != 0) {
      RETURN_IF_ERROR(Survey(keyspace));
      RETURN_IF_ERROR(CheckFitsQuota(keyspace));
    }
    if (!dry_run_ && violations_ == 0) RETURN_IF_ERROR(Migrate(keyspace));
    if (const Status fits = CheckFitsQuota(keyspace); !fits.ok())
      session_.Warn(fmt::format("{}, so it refuses further puts", MessageOf(fits)));
    if (dry_run_ || violations_ == 0) Report();
    if (violations_ == 0) return absl::OkStatus();
    return Error(Reason::kLimitExceeded,
                 fmt::format("Flotilla cannot store {} of etcd's keys and leases", violations_));
  }

  Status CheckFlags() const {
    const GlobalFlags& global = session_.flags;
    if (global.keyspace_given && global.keyspace.empty()) {
      return Error(Reason::kBadRequest, "--keyspace is empty; is a shell variable not set?");
    }
    if (global.at != 0) {
      return Error(Reason::kBadRequest, fmt::format("--at cannot be used with --from-etcd{}",
                                                    flags_.snapshot ? "-snapshot" : ""));
    }
    if (flags_.user.find(':') == std::string::npos) return absl::OkStatus();
    return Error(Reason::kBadRequest,
                 "--etcd-user takes only a name, because other users can read the command line: "
                 "pass the password in --etcd-password-file or KVCTL_ETCD_PASSWORD");
  }

  StatusOr<std::unique_ptr<EtcdSnapshotFile>> OpenFile() const {
    const std::string path = flags_.snapshot.value_or("");
    if (path.empty()) {
      return Error(Reason::kBadRequest,
                   "--from-etcd-snapshot is empty; is a shell variable not set?");
    }
    const auto check =
        flags_.skip_hash_check ? archive::HashCheck::kSkip : archive::HashCheck::kRequire;
    return EtcdSnapshotFile::Open(path, check);
  }

  Status OpenSnapshot() {
    ASSIGN_OR_RETURN(auto file, OpenFile());
    const archive::EtcdSnapshot& content = file->content();
    if (!content.users.empty() || !content.roles.empty()) {
      uncopied_accounts_ =
          fmt::format("the snapshot's users ({}) and roles ({}) are not copied with its keys",
                      content.users.size(), content.roles.size());
    }
    if (content.orphaned_keys > 0) {
      session_.Warn(fmt::format(
          "the snapshot lacks the lease of {} of its keys, which are copied without a lease",
          content.orphaned_keys));
    }
    source_origin_ = content.revision_origin;
    source_ = std::move(file);
    return absl::OkStatus();
  }

  Status OpenEtcd() {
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
    ASSIGN_OR_RETURN(auto etcd, EtcdSource::Open(options));
    etcd_ = etcd.get();
    source_ = std::move(etcd);
    return absl::OkStatus();
  }

  Status CheckCluster() {
    ASSIGN_OR_RETURN(const auto status, admin_->Cluster(&v1::Cluster::Stub::Status, {}));
    if (etcd_ == nullptr || status.node().cluster_id() != etcd_->cluster_id())
      return absl::OkStatus();
    return Error(Reason::kBadRequest, "--from-etcd names the destination cluster itself");
  }

  Status CheckFitsQuota(const EtcdKeyspace& keyspace) const {
    if (keyspace.quota_bytes() == 0 || result_.counts.bytes < keyspace.quota_bytes()) return {};
    return Error(Reason::kQuotaExceeded,
                 fmt::format("the source has {}, and keyspace {} a quota of {}",
                             HumanBytes(result_.counts.bytes), keyspace_,
                             HumanBytes(keyspace.quota_bytes())));
  }

  Status Migrate(EtcdKeyspace& keyspace) {
    writing_ = keyspace.is_too_low();
    RETURN_IF_ERROR(keyspace.Prepare());
    ASSIGN_OR_RETURN(const auto destination, client::Client::Create(options_));
    ASSIGN_OR_RETURN(const auto native_leases, client::Leases::Create(options_));
    EtcdLeases leases(*source_, *native_leases, options_, keyspace.lease_space(), flags_.replace);
    writing_ = true;
    ASSIGN_OR_RETURN(result_, MigrateEtcd(session_, *source_, *destination, leases,
                                          flags_.follow ? etcd_ : nullptr));
    // A client that resumes from one of etcd's revisions must list again.
    v1::AlterKeyspaceRequest compact;
    compact.set_name(keyspace_);
    compact.set_compact(true);
    ASSIGN_OR_RETURN(const auto compacted, admin_->Directory(&Directory::AlterKeyspace, compact));
    revision_ = compacted.keyspace().compacted_revision();
    if (revision_ > result_.source_revision) return absl::OkStatus();
    return Error(Reason::kConditionFailed,
                 fmt::format("etcd's revision {} has overtaken revision {} of keyspace {}, so its "
                             "clients would see revisions go back",
                             result_.source_revision, revision_, keyspace_));
  }

  void NoteViolation(TransferProgress& progress, std::string_view text) {
    progress.Clear();
    if (++violations_ <= kShownViolationsMax) session_.Warn(text);
  }

  // The dry run. Each page is read at the present revision, so a compaction cannot interrupt it.
  Status Survey(const EtcdKeyspace& keyspace) {
    revision_ = keyspace.revision();
    if (dry_run_ && keyspace.is_too_low()) {
      session_.Warn(
          fmt::format("keyspace {} would be dropped and created again, to continue above the "
                      "source's revisions",
                      keyspace_));
    }
    const bool compare = dry_run_ && keyspace.exists();
    ASSIGN_OR_RETURN(const auto destination, client::Client::Create(options_));
    TransferProgress progress(session_);
    client::Scanner present = destination->Scan({.keys_only = true});
    bool has_row = compare && present.Next();
    std::uint64_t extra_keys = 0;
    RETURN_IF_ERROR(source_->Scan(/*revision=*/0, [&](const mvccpb::KeyValue& pair) {
      for (; has_row && present.row().key <= pair.key(); has_row = present.Next()) {
        if (present.row().key != pair.key()) ++extra_keys;
      }
      ++result_.counts.keys;
      result_.counts.bytes += pair.key().size() + pair.value().size();
      if (const Status fits = CheckEtcdLimits(pair); !fits.ok())
        NoteViolation(progress, MessageOf(fits));
      if (!progress.Due()) return absl::OkStatus();
      progress.Show(fmt::format("checking: {} keys", result_.counts.keys));
      return progress.CheckInterrupt();
    }));
    for (; has_row; has_row = present.Next()) ++extra_keys;
    progress.Clear();
    if (compare) RETURN_IF_ERROR(present.status());
    if (extra_keys > 0) {
      session_.Warn(fmt::format(
          "--replace would delete {} of the keys in keyspace {}, which etcd does not have",
          extra_keys, keyspace_));
    }
    return SurveyLeases(progress);
  }

  Status SurveyLeases(TransferProgress& progress) {
    ASSIGN_OR_RETURN(const auto ids, source_->LeaseIds());
    result_.leases = ids.size();
    for (const std::int64_t id : ids) {
      RETURN_IF_ERROR(progress.CheckInterrupt());
      ASSIGN_OR_RETURN(const auto ttl, source_->GrantedTtl(id));
      if (ttl > std::chrono::floor<std::chrono::seconds>(kLeaseTtlMax)) {
        session_.Warn(fmt::format("the TTL of lease {:x} {} lowered to 100 years", id,
                                  dry_run_ ? "would be" : "is"));
      }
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
  std::unique_ptr<EtcdData> source_;
  // The source, unless that is a snapshot.
  EtcdSource* etcd_ = nullptr;
  Timestamp source_origin_;
  // A warning, if the snapshot has users or roles.
  std::string uncopied_accounts_;
  client::Admin* admin_ = nullptr;
  client::ClientOptions options_;
  // The last known revision of the keyspace.
  std::int64_t revision_ = 0;
  bool writing_ = false;
  EtcdImportResult result_;
  // The keys and leases that Survey() has found beyond Flotilla's limits.
  std::uint64_t violations_ = 0;
};

}  // namespace

void ImportFromEtcd(Session& session, const EtcdImportFlags& flags, bool dry_run) {
  EtcdImport(session, flags, dry_run).Run();
}

}  // namespace flotilla::kvctl
