#include "server/net/client_verifier.h"

#include <fmt/format.h>

#include <algorithm>

#include "absl/strings/escaping.h"
#include "base/openssl_handles.h"

namespace flotilla {
namespace {

// Strangers can cause refusals, and must not be able to flood the log.
constexpr Duration kRefusalLogPause = std::chrono::seconds(1);
constexpr std::size_t kIntermediatesMax = 64;
constexpr std::size_t kAcceptedIdsMax = 50'000;

}  // namespace

StatusOr<std::string> ClientVerifier::Verify(const std::string& chain) {
  StatusOr<std::string> name = Decide(chain);
  if (name.ok()) return name;
  const MutexLock lock(mutex_);
  if (const MonoTime now = clock_->Now(); now >= next_refusal_logged_) {
    next_refusal_logged_ = now + kRefusalLogPause;
    logger_->warn("refused a connection: {}", MessageOf(name.status()));
  }
  return name;
}

StatusOr<std::string> ClientVerifier::Decide(const std::string& chain) {
  if (chain.empty() && !options_.requires_certificate) return "";
  if (chain.empty()) return Error(Reason::kBadRequest, "the client has no TLS certificate");
  std::string completed = chain;
  {
    const MutexLock lock(mutex_);
    for (const std::string& one : intermediates_) completed += one;
  }
  const std::shared_ptr<const TlsMaterial> trust = tls_->material();
  StatusOr<CertificatePath> path = VerifyCertificate(*trust, chain, TlsRole::kClient);
  if (!path.ok() && completed != chain)
    path = VerifyCertificate(*trust, completed, TlsRole::kClient);
  RETURN_IF_ERROR(path.status());
  const openssl::Certificate own = std::move(openssl::ParseCertificates(chain).front());
  std::string name = openssl::NameOf(*own);
  const auto admits = [&](const CertificateNames& names) { return names.Admits(*own); };
  if (!options_.allowed.empty() && std::ranges::none_of(options_.allowed, admits)) {
    return Error(
        Reason::kBadRequest,
        fmt::format("the client's TLS certificate, for `{}`, has none of the allowed names",
                    absl::CHexEscape(name)));
  }
  Remember(*std::move(path));
  return name;
}

void ClientVerifier::Remember(CertificatePath path) {
  const MutexLock lock(mutex_);
  for (std::string& one : path.intermediates) {
    std::erase(intermediates_, one);
    intermediates_.push_back(std::move(one));
    if (intermediates_.size() > kIntermediatesMax) intermediates_.pop_front();
  }
  if (accepted_.size() < kAcceptedIdsMax) accepted_.insert(path.ids.begin(), path.ids.end());
}

bool ClientVerifier::RevokesAccepted(const TlsMaterial& material) {
  const MutexLock lock(mutex_);
  const std::set<std::string> before = std::exchange(revoked_, material.revoked);
  bool found = false;
  for (const std::string& id : material.revoked) {
    if (!before.contains(id))
      found |= accepted_.size() >= kAcceptedIdsMax || accepted_.contains(id);
  }
  return found;
}

}  // namespace flotilla
