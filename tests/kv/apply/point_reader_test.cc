#include "kv/apply/point_reader.h"

#include <gtest/gtest.h>
#include <rocksdb/env.h>

#include <chrono>
#include <condition_variable>
#include <future>
#include <memory>
#include <mutex>
#include <thread>
#include <vector>

#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

// Makes each read of a table wait until a second one is in progress, or one has given up.
class MeetingReads final : public rocksdb::FileSystemWrapper {
 public:
  using FileSystemWrapper::FileSystemWrapper;
  const char* Name() const override { return "MeetingReads"; }

  rocksdb::IOStatus NewRandomAccessFile(const std::string& path,
                                        const rocksdb::FileOptions& options,
                                        std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                                        rocksdb::IODebugContext* debug) override {
    rocksdb::IOStatus status = target()->NewRandomAccessFile(path, options, file, debug);
    if (status.ok()) *file = std::make_unique<File>(std::move(*file), *this);
    return status;
  }
  void Begin() {
    const std::lock_guard lock(mutex_);
    waits_ = true;
  }
  bool met() {
    const std::lock_guard lock(mutex_);
    return met_;
  }

 private:
  class File final : public rocksdb::FSRandomAccessFileOwnerWrapper {
   public:
    File(std::unique_ptr<rocksdb::FSRandomAccessFile> file, MeetingReads& reads)
        : FSRandomAccessFileOwnerWrapper(std::move(file)), reads_(reads) {}
    rocksdb::IOStatus Read(std::uint64_t offset, std::size_t bytes,
                           const rocksdb::IOOptions& options, rocksdb::Slice* result, char* scratch,
                           rocksdb::IODebugContext* debug) const override {
      reads_.Meet();
      return target()->Read(offset, bytes, options, result, scratch, debug);
    }

   private:
    MeetingReads& reads_;
  };

  void Meet() {
    std::unique_lock lock(mutex_);
    if (!waits_) return;
    if (++reading_ > 1) met_ = true;
    changed_.notify_all();
    changed_.wait_for(lock, std::chrono::seconds(10), [this] { return met_; });
    waits_ = false;
    --reading_;
  }

  std::mutex mutex_;
  std::condition_variable changed_;
  bool waits_ = false;
  bool met_ = false;
  int reading_ = 0;
};

class ColdKeys : public testing::Test {
 protected:
  static constexpr int kKeys = 100;

  void SetUp() override {
    ASSERT_TRUE(env_->CreateDir("/group").ok());
    Open();
    const std::string value(5'000, 'v');
    Apply([&](std::string_view key) { return Put(key, value); });
    std::promise<void> flushed;
    store_->Flush([&](const StatusOr<raft::Index>& /*index*/) { flushed.set_value(); });
    flushed.get_future().wait();
    Open();
  }

  void Open() {
    store_.reset();
    StoreResources resources = MakeStoreResources(env_.get(), {});
    resources.post_disk_read = [this](std::function<void()> read) { post_(std::move(read)); };
    StoreOptions options;
    options.directory = "/group";
    options.group = kParent;
    store_ = Store::Open(options, resources).value();
  }

  // One entry with a command for each key.
  void Apply(const std::function<WriteOp(std::string_view)>& op) {
    CommandBatchWriter writer(Timestamp(++index_ << kTimestampCounterBits));
    for (int i = 0; i < kKeys; ++i) writer.Add(EncodeCommand({.ops = {op(Key(i))}}));
    std::vector<raft::AppliedEntry> entries(1);
    entries[0].entry = {.term = raft::Term(1),
                        .index = raft::Index(index_),
                        .kind = raft::EntryKind::kCommand,
                        .payload = std::move(writer).Finish()};
    ASSERT_EQ(store_->Apply(entries), absl::OkStatus());
  }

  const std::shared_ptr<MeetingReads> disk_ =
      std::make_shared<MeetingReads>(std::make_shared<sim::SimFileSystem>());
  const std::unique_ptr<rocksdb::Env> env_ = rocksdb::NewCompositeEnv(disk_);
  PointReader::Post post_;
  std::unique_ptr<Store> store_;
  std::uint64_t index_ = 0;
};

TEST_F(ColdKeys, AreReadConcurrently) {
  std::vector<std::jthread> threads;
  post_ = [&](std::function<void()> read) { threads.emplace_back(std::move(read)); };
  disk_->Begin();
  Apply(Delete);
  EXPECT_TRUE(disk_->met());
  EXPECT_TRUE(store_->Scan({})->rows.empty());
}

TEST_F(ColdKeys, DoNotWaitForAFreeThread) {
  std::vector<std::function<void()>> queued;
  post_ = [&](std::function<void()> read) { queued.push_back(std::move(read)); };
  Apply(Delete);
  EXPECT_TRUE(store_->Scan({})->rows.empty());
  store_.reset();
  ASSERT_FALSE(queued.empty());
  for (const auto& read : queued) read();
}

TEST_F(ColdKeys, NeedNoThreadOnceTheyAreCached) {
  int posts = 0;
  post_ = [&](const std::function<void()>& /*read*/) { ++posts; };
  for (int i = 0; i < kKeys; ++i) ASSERT_TRUE(store_->Get(kDefaultKeyspace, Key(i))->found);
  Apply(Delete);
  EXPECT_EQ(posts, 0);
}

}  // namespace
}  // namespace flotilla::kv
