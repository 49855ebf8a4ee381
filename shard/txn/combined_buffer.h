// CombinedBuffer: the writes of the requests in one combined commit, in their order.
//
// Reads through it show those writes as the state machine will store them, but with provisional
// timestamps (kv/format/combined_writes.h). One thread may use it at a time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "kv/format/combined_writes.h"
#include "shard/txn/write_buffer.h"

namespace flotilla {

// The result of a session's write, to be recorded in the shard of its anchor.
struct AnchoredResult {
  WriteBuffer::Key anchor;
  kv::Session session;
  kv::WriteResult result;
};

class CombinedBuffer {
 public:
  // Adds the next request.
  void Add(WriteBuffer::Writes writes, const std::optional<AnchoredResult>& session);
  std::uint32_t requests() const { return requests_; }
  std::size_t bytes() const { return bytes_; }

  // These take the committed state, and apply all requests so far.
  void Overlay(const WriteBuffer::Key& key, kv::GetResult& state) const;
  void Overlay(const kv::ScanRequest& request, kv::ScanPage& page) const;

  // The last write of each key, without its value.
  WriteBuffer::Writes LastWrites() const;
  // The writes of a combined CommitRequest. `guarded` is LastWrites() with the attachment rows that
  // CommitGuards has added.
  WriteBuffer::Writes Encode(const WriteBuffer::Writes& guarded) const;

 private:
  struct KeyState {
    WriteBuffer::Write last;
    Timestamp version;
    // Whether a request has deleted the key.
    bool deleted = false;
    // The puts since then, and the first of them.
    std::uint64_t puts = 0;
    Timestamp first_put;

    // `Row` is a GetResult or a ScanRow. The last write must be a put.
    template <class Row>
    void ApplyTo(kv::KeyspaceId keyspace, bool existed, Row& row) const;
  };

  void Append(const WriteBuffer::Key& key, kv::CombinedWrite write,
              const std::optional<AnchoredResult>& session);

  std::uint32_t requests_ = 0;
  std::size_t bytes_ = 0;
  std::map<WriteBuffer::Key, KeyState> written_;
  // It also has the anchors that are not written.
  WriteBuffer::Writes encoded_;
};

}  // namespace flotilla
