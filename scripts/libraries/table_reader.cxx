// Takes the place of this file of RocksDB. Other files call a template that it only instantiates
// implicitly, and that is gone once the optimizer has inlined all of its own calls.
#include "table/block_based/block_based_table_reader.cc"

namespace ROCKSDB_NAMESPACE {

#define INSTANTIATE(Kind)                                                                       \
  template Status BlockBasedTable::MaybeReadBlockAndLoadToCache<Kind>(                          \
      FilePrefetchBuffer*, const ReadOptions&, const BlockHandle&, const UncompressionDict&,    \
      bool, bool, CachableEntry<Kind>*, BlockType, GetContext*, BlockCacheLookupContext*,       \
      BlockContents*, bool) const
INSTANTIATE(Block);
INSTANTIATE(ParsedFullFilterBlock);
#undef INSTANTIATE

}  // namespace ROCKSDB_NAMESPACE
