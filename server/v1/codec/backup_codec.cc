#include "server/v1/codec/backup_codec.h"

#include <algorithm>
#include <chrono>
#include <string>

namespace flotilla {
namespace {

constexpr std::size_t kBackupTextBytesMax = 4096;
constexpr int kBackupKeyspacesMax = 1000;
constexpr std::size_t kBackupNameBytesMax = 128;
constexpr std::int64_t kBackupPeriodSecondsMax = 7 * 24 * 3600;
constexpr std::uint64_t kBackupRateMin = 1024;

// These texts are stored in jobs and shown by `kvctl job list`.
Status CheckBackupText(const std::string& text, std::size_t bytes_max, const char* what) {
  const auto is_control = [](unsigned char byte) { return byte < ' ' || byte == 0x7f; };
  if (text.size() <= bytes_max && std::ranges::none_of(text, is_control)) return absl::OkStatus();
  return Error(Reason::kBadRequest, std::string(what) + " is too long or has control characters");
}

StatusOr<BackupLocation> DecodeLocation(const v1::BackupLocation& message) {
  if (message.url().empty()) return Error(Reason::kBadRequest, "the backup's location is missing");
  RETURN_IF_ERROR(CheckBackupText(message.url(), kBackupTextBytesMax, "the location"));
  BackupLocation location{.url = message.url()};
  if (!message.access_key_id().empty()) {
    location.credentials = {message.access_key_id(), message.secret_access_key(),
                            message.session_token()};
  }
  return location;
}

}  // namespace

StatusOr<BackupRequest> Decode(const v1::CreateBackup& message) {
  ASSIGN_OR_RETURN(BackupLocation location, DecodeLocation(message.location()));
  if (message.keyspaces_size() > kBackupKeyspacesMax) {
    return Error(Reason::kBadRequest, "a backup can name at most 1,000 keyspaces");
  }
  for (const std::string& name : message.keyspaces()) {
    RETURN_IF_ERROR(CheckBackupText(name, kBackupNameBytesMax, "a keyspace name"));
  }
  if (message.bytes_per_second() != 0 && message.bytes_per_second() < kBackupRateMin) {
    return Error(Reason::kBadRequest, "the rate must be at least 1KiB, or 0 for no limit");
  }
  const google::protobuf::Duration& every = message.every();
  if (message.has_every() &&
      (every.seconds() < 1 || every.seconds() > kBackupPeriodSecondsMax || every.nanos() < 0)) {
    return Error(Reason::kBadRequest, "the period of a continuous backup must be 1s to 7d");
  }
  if (message.has_every() && location.credentials) {
    return Error(Reason::kBadRequest, "a continuous backup uses the nodes' own credentials");
  }
  return BackupRequest{
      .location = std::move(location),
      .keyspaces = {message.keyspaces().begin(), message.keyspaces().end()},
      .full = message.full(),
      .quick = message.quick(),
      .bytes_per_second = message.bytes_per_second(),
      .every = std::chrono::seconds(every.seconds()) + std::chrono::nanoseconds(every.nanos()),
      .resume_job = JobId(message.resume_job_id())};
}

StatusOr<RestoreRequest> Decode(const v1::RestoreBackup& message) {
  ASSIGN_OR_RETURN(BackupLocation location, DecodeLocation(message.location()));
  RETURN_IF_ERROR(CheckBackupText(message.keyspace(), kBackupNameBytesMax, "the keyspace name"));
  RETURN_IF_ERROR(CheckBackupText(message.into(), kBackupNameBytesMax, "the new name"));
  if (!message.into().empty() && message.keyspace().empty()) {
    return Error(Reason::kBadRequest, "--into needs --keyspace, the keyspace to restore");
  }
  if (message.replace() && (message.lost() || message.users())) {
    return Error(Reason::kBadRequest, "--replace cannot be combined with --lost or --users");
  }
  return RestoreRequest{.location = std::move(location),
                        .keyspace = message.keyspace(),
                        .into = message.into(),
                        .timestamp = Timestamp(message.timestamp()),
                        .ignore_placement = message.ignore_placement(),
                        .lost = message.lost(),
                        .users = message.users(),
                        .replace = message.replace(),
                        .resume_job = JobId(message.resume_job_id())};
}

void Encode(const BackupProgress& progress, v1::BackupProgress& out) {
  out.set_job_id(progress.job.value());
  out.set_timestamp(progress.timestamp.value());
  out.set_rows(progress.rows);
  out.set_bytes(progress.bytes);
  out.set_stored_bytes(progress.stored_bytes);
  out.set_done(progress.done);
  out.set_total(progress.total);
  out.set_incremental(progress.incremental);
  out.set_complete(progress.complete);
  out.set_notice(progress.notice);
}

}  // namespace flotilla
