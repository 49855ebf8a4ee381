// Snapshot: the keys at one timestamp, with the writes of a transaction laid over them.
//
// Lane's strand. It must outlive its tasks.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "server/etcd/api/context.h"

namespace flotilla::etcd {

class Snapshot {
 public:
  // With `txn`, it reads through that transaction, whose commit then checks what was read.
  Snapshot(Context* context, Timestamp at, Transaction* txn = nullptr)
      : context_(context), at_(at), txn_(txn) {}
  // For a revision that the client has named. It is exact even for a serializable read.
  static Snapshot OfPast(Context* context, Timestamp at);
  // The keys as the comparisons of a write at `commit` have seen them. Count() ignores that some
  // may have expired at the commit.
  static Snapshot SeenBy(Context* context, Timestamp commit);

  Context& context() const { return *context_; }
  Timestamp at() const { return at_; }

  // Saves a later read of the key, by giving its state at at(). The view must stay valid.
  void Provide(std::string_view key, kv::GetResult state) { provided_[key] = std::move(state); }

  // Later reads show these writes. Puts have the timestamp after at(). The views must stay valid.
  void Put(std::string_view key, std::string_view value, LeaseId lease) {
    puts_[key] = {value, lease};
  }
  void Delete(Span span);
  bool has_writes() const { return !puts_.empty() || !deletes_.empty(); }

  // Shards are read in turn, and each needs a round trip before it can serve at(). This starts
  // those round trips together.
  void PrepareShards(const Span& span) const;

  // The part of a span that has not been read yet, if any.
  using Cursor = std::optional<Span>;
  // The next rows, in key order, and possibly none. `rows` is a hint, and 0 means many. With
  // `keys_only`, values may be missing. It may wait for the node's memory.
  Task<StatusOr<std::vector<kv::ScanRow>>> Next(Cursor* cursor, bool keys_only,
                                                std::int64_t rows = 0) const;
  // The same, but fails with BATCH_TOO_LARGE instead of waiting, and then keeps the cursor.
  Task<StatusOr<std::vector<kv::ScanRow>>> TryNext(Cursor* cursor, bool keys_only,
                                                   std::int64_t rows) const;
  Task<StatusOr<std::int64_t>> Count(Span span) const;

 private:
  struct PendingPut {
    std::string_view value;
    LeaseId lease;
  };

  // Makes the call for a part of `span`, with the consistency and the timestamp that it is given.
  using MakeCall = absl::FunctionRef<GatewayCall(kv::Consistency, Timestamp)>;
  Task<GatewayAnswer> Read(const Span* span, MakeCall make,
                           std::size_t bytes_max = kv::kBatchBytesMax) const;
  Task<StatusOr<kv::ScanPage>> ReadKey(const Span* span, std::size_t bytes_max) const;
  Task<StatusOr<kv::ScanPage>> ReadPage(const Span* span, kv::ScanRequest request,
                                        std::size_t bytes_max) const;
  void Overlay(const Span& span, std::vector<kv::ScanRow>& rows) const;

  Context* const context_;
  const Timestamp at_;
  Transaction* const txn_;
  bool exact_ = false;
  // Keys that expire up to this time are left out.
  std::uint64_t expired_ms_ = 0;
  std::map<std::string_view, kv::GetResult> provided_;
  // A put hides the deletions, because a later deletion removes it from here.
  std::map<std::string_view, PendingPut> puts_;
  std::vector<Span> deletes_;
};

}  // namespace flotilla::etcd
