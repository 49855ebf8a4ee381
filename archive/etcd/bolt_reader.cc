#include "archive/etcd/bolt_reader.h"

#include <fmt/format.h>

#include <bit>
#include <cstdint>
#include <utility>

#include "archive/etcd/bolt_format.h"
#include "base/coding.h"

namespace flotilla::archive {
namespace {

constexpr std::uint64_t kBoltPageBytesMin = 512;
constexpr int kBoltDepthMax = 64;

struct BoltMeta {
  std::uint64_t page_bytes = 0;
  std::uint64_t root = 0;
  std::uint64_t pages = 0;
  std::uint64_t transaction = 0;
};

Status CorruptBoltPage(std::uint64_t id, std::string_view what) {
  return Error(Reason::kBackupDamaged, fmt::format("the file is corrupt: page {} {}", id, what));
}

Status TruncatedBoltFile(std::string_view file) {
  return Error(Reason::kBackupDamaged,
               fmt::format("the file is truncated: it ends after {} bytes", file.size()));
}

StatusOr<BoltMeta> ReadBoltMeta(std::string_view file, std::uint64_t id, std::uint64_t page_bytes) {
  const std::uint64_t start = id * page_bytes + bolt::kPageHeaderBytes;
  if (file.size() < start + bolt::kMetaBytes + 8) return TruncatedBoltFile(file);
  const char* const at = file.data() + start;
  if (LoadFixed64(at + bolt::kMetaBytes) != bolt::MetaChecksum({at, bolt::kMetaBytes})) {
    return CorruptBoltPage(id, "has a wrong checksum");
  }
  if (LoadFixed32(at + 4) != bolt::kVersion) return CorruptBoltPage(id, "has an unknown version");
  const BoltMeta meta{.page_bytes = LoadFixed32(at + 8),
                      .root = LoadFixed64(at + 16),
                      .pages = LoadFixed64(at + 40),
                      .transaction = LoadFixed64(at + 48)};
  if (meta.page_bytes < kBoltPageBytesMin || !std::has_single_bit(meta.page_bytes) ||
      (id != 0 && meta.page_bytes != page_bytes)) {
    return CorruptBoltPage(id, "has an invalid page size");
  }
  return meta;
}

// Both must be intact: falling back to the older one would silently lose a commit.
StatusOr<BoltMeta> NewestBoltMeta(std::string_view file) {
  if (file.empty()) return Error(Reason::kBackupDamaged, "the file is empty");
  if (file.size() < bolt::kPageHeaderBytes + 4 ||
      LoadFixed32(file.data() + bolt::kPageHeaderBytes) != bolt::kMagic) {
    return Error(Reason::kBackupDamaged,
                 file.starts_with("\x1f\x8b")
                     ? "the file is compressed with gzip: decompress it first"
                     : "the file is not an etcd snapshot: it has no bbolt header");
  }
  ASSIGN_OR_RETURN(const BoltMeta first, ReadBoltMeta(file, 0, 0));
  ASSIGN_OR_RETURN(const BoltMeta second, ReadBoltMeta(file, 1, first.page_bytes));
  const BoltMeta& newest = second.transaction > first.transaction ? second : first;
  if (newest.pages > file.size() / newest.page_bytes) return TruncatedBoltFile(file);
  return newest;
}

class BoltWalk {
 public:
  BoltWalk(std::string_view file, const BoltMeta& meta)
      : file_(file), meta_(meta), seen_(meta.pages) {}

  StatusOr<std::vector<std::string_view>> Run(BoltVisitor visit) {
    std::vector<std::string_view> names;
    const auto on_bucket = [&](const Element& bucket) {
      if (!bucket.is_bucket || bucket.value.size() < bolt::kBucketBytes) {
        return CorruptBoltPage(bucket.page, "has an invalid bucket");
      }
      names.push_back(bucket.key);
      const auto on_key = [&](const Element& one) {
        return one.is_bucket ? absl::OkStatus() : visit(bucket.key, one.key, one.value);
      };
      Tree keys{on_key};
      const std::uint64_t root = LoadFixed64(bucket.value.data());
      return root != 0
                 ? Descend(root, 0, keys)
                 : ReadElements(bucket.page, bucket.value.substr(bolt::kBucketBytes), 0, keys);
    };
    Tree buckets{on_bucket};
    RETURN_IF_ERROR(Descend(meta_.root, 0, buckets));
    return names;
  }

 private:
  struct Element {
    std::uint64_t page = 0;
    bool is_bucket = false;
    std::string_view key;
    std::string_view value;
  };
  struct Tree {
    absl::FunctionRef<Status(const Element&)> visit;
    // bbolt has no empty keys.
    std::string_view last_key = {};
  };

  Status Descend(std::uint64_t id, int depth, Tree& tree) {
    if (id < 2 || id >= meta_.pages) return CorruptBoltPage(id, "is used, but does not exist");
    if (depth > kBoltDepthMax) return CorruptBoltPage(id, "is too deep in its tree");
    const char* const start = file_.data() + id * meta_.page_bytes;
    const std::uint64_t pages = std::uint64_t{LoadFixed32(start + 12)} + 1;
    if (LoadFixed64(start) != id || pages > meta_.pages - id) {
      return CorruptBoltPage(id, "has an invalid header");
    }
    for (std::uint64_t one = id; one < id + pages; ++one) {
      if (seen_[one]) return CorruptBoltPage(one, "is used twice");
      seen_[one] = true;
    }
    return ReadElements(id, {start, pages * meta_.page_bytes}, depth, tree);
  }

  Status ReadElements(std::uint64_t id, std::string_view page, int depth, Tree& tree) {
    if (page.size() < bolt::kPageHeaderBytes) return CorruptBoltPage(id, "has an invalid bucket");
    const std::uint32_t kind_and_count = LoadFixed32(page.data() + 8);
    const auto kind = static_cast<bolt::PageKind>(kind_and_count & 0xffff);
    const std::uint64_t count = kind_and_count >> 16;
    const bool is_branch = kind == bolt::PageKind::kBranch;
    const std::uint64_t elements_end = bolt::kPageHeaderBytes + count * bolt::kElementBytes;
    if ((!is_branch && kind != bolt::PageKind::kLeaf) || elements_end > page.size() ||
        (count == 0 && (is_branch || depth > 0))) {
      return CorruptBoltPage(id, "has an invalid header");
    }
    // bbolt leaves no gaps, so this also notices a wrong count or size.
    std::uint64_t next = elements_end;
    for (std::uint64_t at = bolt::kPageHeaderBytes; at < elements_end; at += bolt::kElementBytes) {
      const char* const element = page.data() + at;
      const char* const place = is_branch ? element : element + 4;
      const std::uint64_t start = at + LoadFixed32(place);
      const std::uint64_t key_bytes = LoadFixed32(place + 4);
      const std::uint64_t value_bytes = is_branch ? 0 : LoadFixed32(place + 8);
      const std::uint64_t end = start + key_bytes + value_bytes;
      if (std::exchange(next, end) != start || end > page.size()) {
        return CorruptBoltPage(id, "has an element out of place");
      }
      if (is_branch) {
        RETURN_IF_ERROR(Descend(LoadFixed64(element + 8), depth + 1, tree));
        continue;
      }
      const std::string_view key = page.substr(start, key_bytes);
      if (key <= tree.last_key) return CorruptBoltPage(id, "has a key out of order");
      tree.last_key = key;
      RETURN_IF_ERROR(tree.visit({id, (LoadFixed32(element) & bolt::kBucketFlag) != 0, key,
                                  page.substr(start + key_bytes, value_bytes)}));
    }
    return absl::OkStatus();
  }

  const std::string_view file_;
  const BoltMeta meta_;
  std::vector<bool> seen_;
};

}  // namespace

Status CheckBoltHeader(std::string_view file) { return NewestBoltMeta(file).status(); }

StatusOr<std::vector<std::string_view>> ReadBolt(std::string_view file, BoltVisitor visit) {
  ASSIGN_OR_RETURN(const BoltMeta meta, NewestBoltMeta(file));
  return BoltWalk(file, meta).Run(visit);
}

}  // namespace flotilla::archive
