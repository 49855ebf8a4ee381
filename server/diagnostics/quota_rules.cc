// The rules about quotas and tenants. Each makes one finding, however many keyspaces it concerns.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "server/diagnostics/examination.h"

namespace flotilla::diagnostics {
namespace {

constexpr double kQuotaNearShare = 0.8;

double UsedShareOf(const v1::Keyspace* keyspace) {
  return static_cast<double>(keyspace->used_bytes()) /
         static_cast<double>(keyspace->quota().bytes());
}

// "keyspace a", "3 keyspaces".
std::string SubjectOf(std::size_t count, const std::string& first) {
  return count == 1 ? "keyspace " + first : fmt::format("{} keyspaces", count);
}

void CheckByteQuotas(Examination& exam, bool full) {
  std::vector<const v1::Keyspace*> found;
  for (const v1::Keyspace& keyspace : exam.snapshot().keyspaces()) {
    if (keyspace.quota().bytes() == 0 || keyspace.dropping()) continue;
    const double share = UsedShareOf(&keyspace);
    if (share >= kQuotaNearShare && (share >= 1) == full) found.push_back(&keyspace);
  }
  if (found.empty()) return;
  std::ranges::sort(found, std::greater(), UsedShareOf);
  std::vector<std::string> evidence;
  evidence.reserve(found.size());
  for (const v1::Keyspace* const one : found) {
    evidence.push_back(fmt::format("{} uses {} of {}", one->name(), BytesText(one->used_bytes()),
                                   BytesText(one->quota().bytes())));
  }
  const std::string subject = SubjectOf(found.size(), found.front()->name());
  exam.Report({.rule = full ? "quota_full" : "quota_near",
               .severity = full ? kWarning : kNotice,
               .summary = full ? fmt::format("the quota of bytes refuses puts in {}", subject)
                               : fmt::format("the quota of bytes is nearly used up in {}", subject),
               .evidence = std::move(evidence),
               .advice = "Delete keys, or raise the quota. Puts resume without a further step.",
               .command = fmt::format("kvctl keyspace alter {} --quota-bytes {}",
                                      found.front()->name(), 2 * found.front()->used_bytes())});
}

void CheckRefusals(Examination& exam) {
  std::vector<const v1::KeyspaceUse*> found;
  for (const v1::KeyspaceUse& use : exam.snapshot().uses()) {
    if (use.recently_refused() > 0) found.push_back(&use);
  }
  if (found.empty()) return;
  std::ranges::sort(found, std::greater(), &v1::KeyspaceUse::recently_refused);
  std::vector<std::string> evidence;
  evidence.reserve(found.size());
  for (const v1::KeyspaceUse* const one : found) {
    evidence.push_back(fmt::format(
        "{}: {} refused in the last minute; it sends {:.0f} a second, and has {} watches",
        one->keyspace(), one->recently_refused(), one->requests_per_second(), one->watches()));
  }
  exam.Report(
      {.rule = "quota_refusals",
       .severity = kNotice,
       .summary = fmt::format("requests for {} are over a quota or a fair share",
                              SubjectOf(found.size(), found.front()->keyspace())),
       .evidence = std::move(evidence),
       .advice = "Have its clients send less, or raise the quota.",
       .command = fmt::format("kvctl {} show {}", found.front()->tenant() ? "tenant" : "keyspace",
                              found.front()->keyspace())});
}

void CheckTenantKeyspaces(Examination& exam) {
  std::map<std::string_view, const v1::Keyspace*> keyspaces;
  for (const v1::Keyspace& keyspace : exam.snapshot().keyspaces())
    keyspaces[keyspace.name()] = &keyspace;
  std::vector<std::string> evidence;
  for (const v1::KeyspaceUse& use : exam.snapshot().uses()) {
    const v1::Keyspace* const keyspace = keyspaces[use.keyspace()];
    if (!use.tenant() || (keyspace != nullptr && keyspace->own_leases() && !keyspace->dropping()))
      continue;
    evidence.push_back(fmt::format("tenant {} has {}", use.keyspace(),
                                   keyspace == nullptr || keyspace->dropping()
                                       ? "no keyspace"
                                       : "a keyspace that was not made for it"));
  }
  exam.Report(
      {.rule = "tenant_without_keyspace",
       .summary = fmt::format("all requests of {} fail", Counted(std::ssize(evidence), "tenant")),
       .evidence = evidence,
       .advice = "Undrop or restore the keyspace, or drop the tenant.",
       .command = "kvctl keyspace list --dropped"});
}

void CheckTenantAlarms(Examination& exam) {
  std::vector<std::string> evidence;
  for (const v1::Keyspace& keyspace : exam.snapshot().keyspaces()) {
    if (keyspace.alarms().empty() || keyspace.dropping()) continue;
    evidence.push_back(
        fmt::format("{} has raised {}", keyspace.name(), fmt::join(keyspace.alarms(), " and ")));
  }
  exam.Report({.rule = "tenant_alarm",
               .summary = fmt::format("alarms stop requests of {}",
                                      Counted(std::ssize(evidence), "tenant")),
               .evidence = evidence,
               .advice = "Run `etcdctl alarm disarm` with the certificate of one of its users.",
               .command = "kvctl tenant list"});
}

}  // namespace

void CheckQuotas(Examination& exam) {
  CheckTenantAlarms(exam);
  CheckTenantKeyspaces(exam);
  CheckByteQuotas(exam, /*full=*/true);
  CheckByteQuotas(exam, /*full=*/false);
  CheckRefusals(exam);
}

}  // namespace flotilla::diagnostics
