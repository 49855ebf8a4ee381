#include "shard/datadir/identity.h"

#include <absl/strings/escaping.h>
#include <rocksdb/file_system.h>
#include <spdlog/fmt/fmt.h>

#include <charconv>
#include <map>
#include <sstream>

#include "base/crc32c.h"
#include "base/stable_hash.h"
#include "raft/log/io_status.h"
#include "shard/datadir/small_file.h"

namespace flotilla {
namespace {

constexpr std::string_view kHeader = "flotilla-identity ";

using raft::log::FromIo;

std::string ToHex(std::string_view bytes) {
  return absl::BytesToHexString(absl::string_view(bytes.data(), bytes.size()));
}

bool ParseNumber(std::string_view text, int base, std::uint64_t& value) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value, base);
  return error == std::errc() && end == text.data() + text.size();
}

Status Damaged() { return Error(Reason::kDataDamaged, "not a valid identity record"); }

}  // namespace

std::string EncodeIdentity(const Identity& identity) {
  std::string text = fmt::format(
      "{}{}\nuuid {:016x}\ncluster {:016x}\nnode {}\nfounding {}\n", kHeader,
      identity.data_version.value(), identity.uuid.value(), identity.cluster.value(),
      identity.node.value(), identity.founding ? ToHex(EncodeFounding(*identity.founding)) : "");
  if (identity.data_version > kFirstClusterVersion) {
    text += fmt::format("cluster-version {}\nrelease {}\n", identity.cluster_version.value(),
                        FirstReleaseWith(identity.data_version));
  }
  text += fmt::format("crc {:08x}\n", Crc32c(text));
  return text;
}

StatusOr<Identity> DecodeIdentity(std::string_view text, ClusterVersion newest) {
  const std::size_t crc_at = text.rfind("crc ");
  std::uint64_t crc = 0;
  if (crc_at == std::string_view::npos || text.size() != crc_at + 13 ||
      !ParseNumber(text.substr(crc_at + 4, 8), 16, crc) || Crc32c(text.substr(0, crc_at)) != crc) {
    return Damaged();
  }
  std::map<std::string, std::string> fields;
  std::istringstream lines{std::string(text.substr(0, crc_at))};
  std::string line;
  std::getline(lines, line);
  std::uint64_t data_version = 0;
  if (!line.starts_with(kHeader) || !ParseNumber(line.substr(kHeader.size()), 10, data_version) ||
      data_version == 0) {
    return Damaged();
  }
  while (std::getline(lines, line)) {
    const std::size_t space = line.find(' ');
    if (space == std::string::npos) return Damaged();
    fields[line.substr(0, space)] = line.substr(space + 1);
  }
  if (data_version > newest.value()) {
    return Error(
        Reason::kVersionMismatch,
        fmt::format("the data needs cluster version {}, and this binary supports only up to "
                    "{}: run release {} or newer; nothing was changed",
                    data_version, newest.value(), fields["release"]));
  }
  std::uint64_t cluster_version = kFirstClusterVersion.value();
  if (data_version > cluster_version &&
      (!ParseNumber(fields["cluster-version"], 10, cluster_version) || cluster_version == 0 ||
       cluster_version > data_version)) {
    return Damaged();
  }
  std::uint64_t uuid = 0;
  std::uint64_t cluster = 0;
  std::uint64_t node = 0;
  if (!ParseNumber(fields["uuid"], 16, uuid) || !ParseNumber(fields["cluster"], 16, cluster) ||
      !ParseNumber(fields["node"], 10, node)) {
    return Damaged();
  }
  Identity identity{.uuid = NodeUuid(uuid),
                    .cluster = ClusterId(cluster),
                    .node = NodeId(node),
                    .founding = std::nullopt,
                    .data_version = ClusterVersion(static_cast<std::uint32_t>(data_version)),
                    .cluster_version = ClusterVersion(static_cast<std::uint32_t>(cluster_version))};
  if (const std::string& hex = fields["founding"]; !hex.empty()) {
    std::string bytes;
#if defined(ABSL_LTS_RELEASE_VERSION) && ABSL_LTS_RELEASE_VERSION < 20240722
    bytes = absl::HexStringToBytes(hex);
#else
    if (!absl::HexStringToBytes(hex, &bytes)) bytes.clear();
#endif
    ASSIGN_OR_RETURN(Founding founding, DecodeFounding(bytes));
    identity.founding = std::move(founding);
  }
  return identity;
}

Identity Forked(Identity identity, std::string_view name) {
  // The upper half of the id comes from the name alone, which shows that the fork has been made.
  constexpr std::uint64_t kNameBits = 0xffffffff00000000;
  const std::uint64_t of_name = StableHash(name) & kNameBits;
  if ((identity.cluster.value() & kNameBits) == of_name) return identity;
  identity.cluster =
      ClusterId(of_name | (StableHash(name, identity.cluster.value()) & ~kNameBits) | 1);
  if (identity.founding) identity.founding->cluster = identity.cluster;
  return identity;
}

StatusOr<std::optional<Identity>> LoadIdentity(rocksdb::FileSystem& files,
                                               const std::string& directory,
                                               ClusterVersion newest) {
  ASSIGN_OR_RETURN(const std::optional<std::string> text,
                   ReadSmallFile(files, directory, "IDENTITY"));
  if (!text) return std::optional<Identity>();
  StatusOr<Identity> identity = DecodeIdentity(*text, newest);
  if (ReasonOf(identity.status()) == Reason::kVersionMismatch) {
    return Annotate(identity.status(), directory);
  }
  if (!identity.ok()) {
    return Error(Reason::kDataDamaged,
                 fmt::format("{}/IDENTITY is corrupt: restore it, or empty the data directory and "
                             "let the node join again as a new node",
                             directory));
  }
  return std::optional<Identity>(*std::move(identity));
}

Status StoreIdentity(rocksdb::FileSystem& files, const std::string& directory,
                     const Identity& identity) {
  if (identity.data_version > kFirstClusterVersion) {
    const std::string parent = directory + "/lost-writes";
    const auto marker = [&](ClusterVersion version) {
      return fmt::format("{}/{}{}-OR-NEWER.new", parent, kNewerReleaseMarker,
                         FirstReleaseWith(version));
    };
    for (const std::string& path : {parent, marker(identity.data_version)}) {
      RETURN_IF_ERROR(FromIo(files.CreateDirIfMissing(path, rocksdb::IOOptions(), nullptr), path));
    }
    RETURN_IF_ERROR(SyncNames(files, parent));
    // An earlier marker that survives only makes release 0.1.0 name too old a release.
    for (ClusterVersion old = kFirstClusterVersion.Next(); old < identity.data_version;
         old = old.Next()) {
      files.DeleteDir(marker(old), rocksdb::IOOptions(), nullptr).PermitUncheckedError();
    }
  }
  return ReplaceSmallFile(files, directory, "IDENTITY", EncodeIdentity(identity));
}

}  // namespace flotilla
