#include "cmd/kvctl/certificates/certificate_directory.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <utility>

#include "base/certificates.h"
#include "cmd/kvctl/certificates/issuing.h"
#include "node/auth/names.h"

namespace flotilla::kvctl {
namespace {

constexpr Duration kAuthorityLifetime = std::chrono::days(3653);
constexpr mode_t kKeyFileMode = 0600;
constexpr mode_t kCertificateFileMode = 0644;

bool PathExists(const std::string& path) { return access(path.c_str(), F_OK) == 0; }

// A running node never sees a part of the file. A file that is replaced keeps its owner and mode.
Status ReplacePemFile(const std::string& path, const std::string& pem, mode_t mode) {
  std::string temporary = path + "." + std::string(6, 'X');
  const int file = mkstemp(temporary.data());
  struct stat old{};
  const bool replaces = stat(path.c_str(), &old) == 0;
  const bool written = file >= 0 && (!replaces || fchown(file, old.st_uid, old.st_gid) == 0) &&
                       fchmod(file, replaces ? old.st_mode & ALLPERMS : mode) == 0 &&
                       std::cmp_equal(write(file, pem.data(), pem.size()), pem.size()) &&
                       fsync(file) == 0 && rename(temporary.c_str(), path.c_str()) == 0;
  const int error = errno;
  if (file >= 0) close(file);
  if (written) return absl::OkStatus();
  if (file >= 0) unlink(temporary.c_str());
  return Error(Reason::kBadRequest, fmt::format("cannot write {}: {}", path, std::strerror(error)));
}

// The file may be a bundle, of which the key belongs to one.
StatusOr<KeyPair> ReadAuthority(const TlsFiles& files) {
  ASSIGN_OR_RETURN(const std::string bundle, ReadPemFile(files.cert));
  ASSIGN_OR_RETURN(const std::string key_pem, ReadPemFile(files.key));
  openssl::Key key = openssl::ParseKey(key_pem);
  for (openssl::Certificate& one : openssl::ParseCertificates(bundle)) {
    if (!key || X509_check_private_key(one.get(), key.get()) != 1) continue;
    if (X509_check_ca(one.get()) == 0 ||
        X509_cmp_current_time(X509_get0_notAfter(one.get())) <= 0) {
      return Error(Reason::kBadRequest, files.cert + " has expired, or is not an authority");
    }
    return KeyPair{std::move(one), std::move(key)};
  }
  return Error(Reason::kBadRequest,
               fmt::format("{} is not the unencrypted key of {}", files.key, files.cert));
}

}  // namespace

StatusOr<std::vector<std::string>> CreateCertificates(const CertificateOrder& order) {
  if (order.directory.empty() || order.hosts.empty()) {
    return Error(Reason::kBadRequest, "--dir and --hosts must not be empty");
  }
  const auto files_of = [&](const std::string& name) {
    return TlsFiles::InDirectory(order.directory, name);
  };
  const TlsFiles ca = files_of("ca");
  const TlsFiles node = files_of("node");
  const TlsFiles root = files_of("root");
  for (const std::string& path : {node.cert, node.key, root.cert, root.key}) {
    if (order.renew || !PathExists(path)) continue;
    return Error(Reason::kBadRequest, path + " exists: pass --renew to replace it");
  }
  const bool has_authority = PathExists(ca.cert) || PathExists(ca.key);
  if (order.renew && !has_authority) {
    return Error(
        Reason::kBadRequest,
        order.directory + " has no authority to renew with: check --dir, or leave out --renew");
  }
  ASSIGN_OR_RETURN(const KeyPair authority,
                   has_authority ? ReadAuthority(ca) : IssueAuthority(kAuthorityLifetime));
  ASSIGN_OR_RETURN(
      const KeyPair for_nodes,
      IssueCertificate(authority, std::string(kNodeCommonName), order.hosts, order.lifetime));
  ASSIGN_OR_RETURN(const KeyPair for_root, IssueCertificate(authority, "root", {}, order.lifetime));
  // If this fails, so does the first write.
  std::error_code ignored;
  std::filesystem::create_directories(order.directory, ignored);
  std::vector<std::string> written;
  for (const auto& [files, pair] :
       {std::pair(&ca, &authority), std::pair(&node, &for_nodes), std::pair(&root, &for_root)}) {
    if (files == &ca && has_authority) continue;
    RETURN_IF_ERROR(ReplacePemFile(files->key, openssl::ToPem(*pair->key), kKeyFileMode));
    RETURN_IF_ERROR(
        ReplacePemFile(files->cert, openssl::ToPem(*pair->certificate), kCertificateFileMode));
    written.insert(written.end(), {files->cert, files->key});
  }
  return written;
}

StatusOr<std::vector<std::string>> CreateUserCertificate(const CertificateOrder& order,
                                                         const std::string& user) {
  RETURN_IF_ERROR(auth::CheckName("user", user));
  if (user.size() > ub_common_name || user.contains('/')) {
    return Error(Reason::kBadRequest,
                 "the user name of a certificate has at most 64 characters, and no `/`");
  }
  if (user == kNodeCommonName || user == "ca") {
    return Error(Reason::kBadRequest, "the names `node` and `ca` are reserved");
  }
  if (order.directory.empty() || !order.hosts.empty()) {
    return Error(Reason::kBadRequest, "with --user, give --dir and no --hosts");
  }
  const TlsFiles files = TlsFiles::InDirectory(order.directory, user);
  if (!order.renew && (PathExists(files.cert) || PathExists(files.key))) {
    return Error(Reason::kBadRequest, files.cert + " exists: pass --renew to replace it");
  }
  ASSIGN_OR_RETURN(const KeyPair authority,
                   ReadAuthority(TlsFiles::InDirectory(order.directory, "ca")));
  ASSIGN_OR_RETURN(const KeyPair pair, IssueCertificate(authority, user, {}, order.lifetime));
  RETURN_IF_ERROR(ReplacePemFile(files.key, openssl::ToPem(*pair.key), kKeyFileMode));
  RETURN_IF_ERROR(
      ReplacePemFile(files.cert, openssl::ToPem(*pair.certificate), kCertificateFileMode));
  return std::vector{files.cert, files.key};
}

}  // namespace flotilla::kvctl
