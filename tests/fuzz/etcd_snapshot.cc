// The reader of `kvctl import --from-etcd-snapshot`.
//
// input: the pages of a bbolt file after its meta pages, the root first. The target adds the meta
// pages, whose checksums would stop the fuzzer, and uses small pages. It also reads the input as a
// whole file.

#include <algorithm>
#include <string>
#include <vector>

#include "archive/etcd/snapshot_reader.h"
#include "tests/archive/etcd/files.h"
#include "tests/fuzz/fuzz.h"

namespace flotilla::fuzz {
namespace {

namespace bolt = archive::bolt;
using archive::EtcdSnapshot;
using archive::test::Buckets;

constexpr std::uint32_t kPageBytes = 512;
constexpr std::uint64_t kRootPage = 2;

std::string WithMetaPages(std::string_view pages) {
  const std::uint64_t count = kRootPage + (pages.size() + kPageBytes - 1) / kPageBytes;
  std::string meta;
  for (const std::uint32_t field : {bolt::kMagic, bolt::kVersion, kPageBytes, 0u}) {
    AppendFixed32(meta, field);
  }
  for (const auto field : std::vector<std::uint64_t>{kRootPage, 0, 0, count, 0}) {
    AppendFixed64(meta, field);
  }
  AppendFixed64(meta, bolt::MetaChecksum(meta));
  meta.insert(0, bolt::kPageHeaderBytes, '\0').resize(kPageBytes);
  std::string file = meta + meta + std::string(pages);
  file.resize(count * kPageBytes);
  return file;
}

void CheckFile(std::string_view file, archive::HashCheck check) {
  // A buffer of the exact size lets a sanitizer see any read past its end.
  const std::vector<char> exact(file.begin(), file.end());
  const auto read = archive::ReadEtcdSnapshot({exact.data(), exact.size()}, check);
  if (!read.ok()) {
    const std::string_view message = MessageOf(read.status());
    CHECK(message.starts_with("the file ")) << message;
    CHECK(std::ranges::none_of(message, [](unsigned char c) { return c < ' '; })) << message;
    return;
  }
  std::size_t bytes = 0;
  std::string_view previous;
  for (const EtcdSnapshot::Pair& pair : read->pairs) {
    CHECK(previous < pair.key);
    previous = pair.key;
    bytes += std::string(pair.key).append(pair.value).size();
    CHECK(pair.version > 0 && pair.create_revision <= pair.mod_revision);
    CHECK_LE(pair.mod_revision, read->revision);
    CHECK(pair.lease == 0 || read->leases.at(pair.lease) > 0);
  }
  CHECK_LE(bytes, file.size());
}

std::string PageHeader(std::uint64_t id, bolt::PageKind kind, std::size_t count) {
  std::string header;
  AppendFixed64(header, id);
  AppendFixed64(header, static_cast<std::uint64_t>(kind) | count << 16);
  return header;
}

std::string Leaf(std::uint64_t id, std::uint32_t flags, const Buckets::mapped_type& pairs) {
  std::string page = PageHeader(id, bolt::PageKind::kLeaf, pairs.size());
  std::string data;
  for (std::size_t left = pairs.size(); const auto& [key, value] : pairs) {
    AppendFixed32(page, flags);
    for (const std::size_t field :
         {left-- * bolt::kElementBytes + data.size(), key.size(), value.size()}) {
      AppendFixed32(page, static_cast<std::uint32_t>(field));
    }
    data += key + value;
  }
  return page + data;
}

}  // namespace

void Fuzz(std::string_view input) {
  CheckFile(WithMetaPages(input), archive::HashCheck::kSkip);
  CheckFile(input, archive::HashCheck::kRequire);
}

std::vector<std::string> Seeds() {
  // The keys are in a leaf below a branch, and the other buckets are inline.
  Buckets buckets = archive::test::EtcdWithHistory();
  Buckets::mapped_type roots;
  for (const auto& [name, pairs] : buckets) {
    AppendFixed64(roots[name], name == "key" ? kRootPage + 1 : 0);
    AppendFixed64(roots[name], 0);
    if (name != "key") roots[name] += Leaf(0, 0, pairs);
  }
  std::string pages = Leaf(kRootPage, bolt::kBucketFlag, roots);
  pages.resize(kPageBytes);
  pages += PageHeader(kRootPage + 1, bolt::PageKind::kBranch, 1);
  AppendFixed64(pages, bolt::kElementBytes);
  AppendFixed64(pages, kRootPage + 2);
  pages.resize(2 * kPageBytes);
  pages += Leaf(kRootPage + 2, 0, buckets["key"]);
  const std::string file = WithMetaPages(pages);
  CHECK(archive::ReadEtcdSnapshot(file, archive::HashCheck::kSkip).ok());
  return {pages, file + std::string(32, 'h')};
}

}  // namespace flotilla::fuzz
