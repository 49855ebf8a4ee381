// Applying entries while reads of the database fail for lack of memory.

#include <gtest/gtest.h>

#include <cstdint>
#include <limits>
#include <vector>

#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

class ReadFailureTest : public testing::Test {
 protected:
  // Leaves a key with a TTL in a table that has not been read yet.
  void SetUp() override {
    machine_.Write(Put("a", "1", /*ttl_ms=*/60'000));
    machine_.store().Flush([](const StatusOr<raft::Index>& done) { EXPECT_TRUE(done.ok()); });
  }
  void FailReads(std::uint64_t times) {
    machine_.disk().AddFault(
        {.operation = sim::DiskOperation::kRead,
         .path_contains = ".sst",
         .times = times,
         .error = rocksdb::IOStatus::IOError("pread", "Cannot allocate memory")});
  }
  Status ApplyLastEntry() {
    std::vector<raft::AppliedEntry> entries(1);
    entries.front().entry = machine_.logs().at(kParent).back();
    return machine_.store().Apply(entries);
  }
  void Restart() {
    machine_.disk().ClearFaults();
    machine_.Kill();
    ASSERT_TRUE(machine_.Replay(kParent).ok());
  }

  Machine machine_;
};

TEST_F(ReadFailureTest, AnEntryThatWasNotWrittenIsRetried) {
  machine_.LogWrite(kParent, {{.ops = {DeleteRange("a", "b")}}});
  FailReads(1);
  EXPECT_TRUE(raft::MayPass(ApplyLastEntry()));
  EXPECT_TRUE(ApplyLastEntry().ok());
  EXPECT_EQ(machine_.Get(kParent, "a"), std::nullopt);
}

TEST_F(ReadFailureTest, NothingIsRetriedOnMemoryThatCouldNotBeReloaded) {
  machine_.LogWrite(kParent, {{.ops = {DeleteRange("a", "b")}}});
  FailReads(std::numeric_limits<std::uint64_t>::max());
  EXPECT_EQ(ReasonOf(ApplyLastEntry()), Reason::kInternal);
  Restart();
  EXPECT_EQ(machine_.Get(kParent, "a"), std::nullopt);
}

TEST_F(ReadFailureTest, AnEntryThatWasWrittenIsNotRetried) {
  machine_.FreezeFor(kParent);
  // Unfreezing reads the expiry index after its write.
  machine_.LogControl(kParent, machine_.store().range().epoch, Unfreeze{});
  FailReads(1);
  EXPECT_EQ(ReasonOf(ApplyLastEntry()), Reason::kInternal);
  Restart();
  EXPECT_FALSE(machine_.store().range().frozen);
}

}  // namespace
}  // namespace flotilla::kv
