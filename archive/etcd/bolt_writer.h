// BoltWriter: produces a bbolt file from sorted input, front to back. Not thread-safe.
//
// It holds one unfinished page for each level of the tree. A file starts with Header(), which
// depends on all of its content, so a caller that cannot seek runs the input through two writers.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "archive/etcd/bolt_format.h"

namespace flotilla::archive {

class BoltWriter {
 public:
  static constexpr std::size_t kPageBytes = 4096;

  // Keys ascend within a bucket.
  void Put(std::string_view key, std::string_view value);
  // Makes a bucket of the keys that were put since the last call. Names ascend.
  void EndBucket(std::string_view name);
  // Writes the tree of the buckets. Only the methods below may follow.
  void Finish();

  // The pages after the header, as far as they are complete. The caller may remove them.
  std::string& output() { return output_; }
  // These two are valid after Finish().
  std::string Header() const;
  std::uint64_t file_bytes() const { return next_page_ * kPageBytes; }

 private:
  // Two meta pages and an empty freelist.
  static constexpr std::uint64_t kHeaderPages = 3;

  struct LeafElement {
    std::uint32_t flags = 0;
    std::uint32_t key_bytes = 0;
    std::uint32_t value_bytes = 0;
  };
  struct Child {
    std::string first_key;
    std::uint64_t page = 0;
  };

  void Add(std::uint32_t flags, std::string_view key, std::string_view value);
  void WriteLeaf();
  // Writes the first `count` children of a level as one page.
  void WriteBranch(std::size_t level, std::size_t count);
  void AddChild(std::size_t level, Child child);
  // Returns the id of the page.
  std::uint64_t WritePage(bolt::PageKind kind, std::size_t count, std::string_view elements,
                          std::string_view data);
  // Returns the root page.
  std::uint64_t EndTree();

  std::string output_;
  std::uint64_t next_page_ = kHeaderPages;
  std::vector<LeafElement> leaf_;
  std::string leaf_data_;
  // The pages that have no parent yet. Level 0 lists leaves.
  std::vector<std::vector<Child>> levels_;
  // The name and the root of each bucket.
  std::vector<Child> buckets_;
  std::uint64_t root_ = 0;
};

}  // namespace flotilla::archive
