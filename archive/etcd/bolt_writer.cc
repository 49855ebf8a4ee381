#include "archive/etcd/bolt_writer.h"

#include <utility>

#include "base/coding.h"

namespace flotilla::archive {
namespace {

// Leaves of several pages waste less on padding when values have a few KiB.
constexpr std::size_t kBoltLeafBytes = 16 << 10;
// With etcd's keys, this many and one more fit one page.
constexpr std::size_t kBoltBranchChildren = 120;

void AppendBoltPageHeader(std::string& out, std::uint64_t id, bolt::PageKind kind,
                          std::size_t count, std::size_t pages) {
  AppendFixed64(out, id);
  AppendFixed32(out, static_cast<std::uint32_t>(kind) | static_cast<std::uint32_t>(count << 16));
  AppendFixed32(out, static_cast<std::uint32_t>(pages - 1));
}

void AppendBoltBucket(std::string& out, std::uint64_t root) {
  AppendFixed64(out, root);
  AppendFixed64(out, 0);
}

}  // namespace

void BoltWriter::Put(std::string_view key, std::string_view value) { Add(0, key, value); }

void BoltWriter::EndBucket(std::string_view name) {
  buckets_.push_back({std::string(name), EndTree()});
}

void BoltWriter::Finish() {
  for (const Child& bucket : buckets_) {
    std::string value;
    AppendBoltBucket(value, bucket.page);
    Add(bolt::kBucketFlag, bucket.first_key, value);
  }
  root_ = EndTree();
}

std::string BoltWriter::Header() const {
  constexpr std::uint64_t kFreelistPage = 2;
  std::string pages;
  for (std::uint64_t id = 0; id < kFreelistPage; ++id) {
    std::string meta;
    AppendFixed32(meta, bolt::kMagic);
    AppendFixed32(meta, bolt::kVersion);
    AppendFixed32(meta, kPageBytes);
    AppendFixed32(meta, 0);
    AppendBoltBucket(meta, root_);
    AppendFixed64(meta, kFreelistPage);
    AppendFixed64(meta, next_page_);
    // bbolt keeps transaction N in page N % 2.
    AppendFixed64(meta, id);
    AppendBoltPageHeader(pages, id, bolt::PageKind::kMeta, 0, 1);
    pages += meta;
    AppendFixed64(pages, bolt::MetaChecksum(meta));
    pages.resize((id + 1) * kPageBytes);
  }
  AppendBoltPageHeader(pages, kFreelistPage, bolt::PageKind::kFreelist, 0, 1);
  pages.resize(kHeaderPages * kPageBytes);
  return pages;
}

void BoltWriter::Add(std::uint32_t flags, std::string_view key, std::string_view value) {
  const std::size_t bytes = bolt::kPageHeaderBytes + (leaf_.size() + 1) * bolt::kElementBytes +
                            leaf_data_.size() + key.size() + value.size();
  if (!leaf_.empty() && bytes > kBoltLeafBytes) WriteLeaf();
  leaf_.push_back(
      {flags, static_cast<std::uint32_t>(key.size()), static_cast<std::uint32_t>(value.size())});
  leaf_data_.append(key).append(value);
}

void BoltWriter::WriteLeaf() {
  std::string elements;
  std::size_t start = leaf_.size() * bolt::kElementBytes;
  for (const LeafElement& element : leaf_) {
    const auto offset = static_cast<std::uint32_t>(start - elements.size());
    for (const std::uint32_t field :
         {element.flags, offset, element.key_bytes, element.value_bytes}) {
      AppendFixed32(elements, field);
    }
    start += element.key_bytes + element.value_bytes;
  }
  AddChild(0, {leaf_data_.substr(0, leaf_.empty() ? 0 : leaf_.front().key_bytes),
               WritePage(bolt::PageKind::kLeaf, leaf_.size(), elements, leaf_data_)});
  leaf_.clear();
  leaf_data_.clear();
}

void BoltWriter::WriteBranch(std::size_t level, std::size_t count) {
  std::vector<Child>& children = levels_[level];
  std::string elements;
  std::string keys;
  for (std::size_t i = 0; i < count; ++i) {
    const std::size_t offset = (count - i) * bolt::kElementBytes + keys.size();
    AppendFixed32(elements, static_cast<std::uint32_t>(offset));
    AppendFixed32(elements, static_cast<std::uint32_t>(children[i].first_key.size()));
    AppendFixed64(elements, children[i].page);
    keys += children[i].first_key;
  }
  Child branch{std::move(children.front().first_key),
               WritePage(bolt::PageKind::kBranch, count, elements, keys)};
  children.erase(children.begin(), children.begin() + static_cast<std::ptrdiff_t>(count));
  AddChild(level + 1, std::move(branch));
}

void BoltWriter::AddChild(std::size_t level, Child child) {
  if (level == levels_.size()) levels_.emplace_back();
  levels_[level].push_back(std::move(child));
  // Two stay behind, because bbolt panics when it rebalances below a branch with one child.
  if (levels_[level].size() == kBoltBranchChildren + 2) WriteBranch(level, kBoltBranchChildren);
}

std::uint64_t BoltWriter::WritePage(bolt::PageKind kind, std::size_t count,
                                    std::string_view elements, std::string_view data) {
  const std::size_t pages =
      (bolt::kPageHeaderBytes + elements.size() + data.size() + kPageBytes - 1) / kPageBytes;
  const std::size_t end = output_.size() + pages * kPageBytes;
  AppendBoltPageHeader(output_, next_page_, kind, count, pages);
  output_.append(elements).append(data).resize(end);
  return std::exchange(next_page_, next_page_ + pages);
}

std::uint64_t BoltWriter::EndTree() {
  WriteLeaf();
  for (std::size_t level = 0; levels_[level].size() > 1; ++level) {
    WriteBranch(level, levels_[level].size());
  }
  return std::exchange(levels_, {}).back().front().page;
}

}  // namespace flotilla::archive
