// Converts reads of changes to and from their messages.
#pragma once

#include "flotilla/internal/forwarding.pb.h"
#include "kv/types/changes.h"
#include "shard/wire/metadata_codec.h"

namespace flotilla {

inline void ToMessage(const kv::ChangesRequest& request, internal::ChangesSpan& out) {
  out.set_start(request.start);
  out.set_end(request.end);
  out.set_user_start(request.user_start);
  out.set_user_end(request.user_end);
  out.set_after(request.after.value());
  out.set_as_of(request.as_of.value());
  out.set_previous_values(request.previous_values);
  out.set_bulk(request.bulk);
  out.set_page_bytes(request.page_bytes);
}

// Returns false if the message is malformed.
inline bool FromMessage(const internal::ChangesSpan& in, kv::ChangesRequest& request) {
  request = {.start = in.start(),
             .end = in.end(),
             .user_start = in.user_start(),
             .user_end = in.user_end(),
             .after = Timestamp(in.after()),
             .as_of = Timestamp(in.as_of()),
             .previous_values = in.previous_values(),
             .bulk = in.bulk(),
             .page_bytes = in.page_bytes()};
  return request.after && request.start < request.end;
}

inline void ToMessage(const kv::ChangesPage& page, internal::ChangedPage& out) {
  for (const kv::Change& change : page.changes) {
    internal::ChangedPage::Change& one = *out.add_changes();
    one.set_kind(static_cast<internal::ChangedPage::Change::Kind>(change.kind));
    one.set_timestamp(change.timestamp.value());
    one.set_key(change.key);
    if (!change.value.empty()) one.set_value(change.value);
    one.set_expires_at_ms(change.expires_at_ms);
    one.set_previous_version(change.previous_version.value());
    if (!change.previous_value.empty()) one.set_previous_value(change.previous_value);
    if (!change.metadata.empty()) WriteKeyMetadata(change.metadata, *one.mutable_metadata());
    if (!change.previous_metadata.empty()) {
      WriteKeyMetadata(change.previous_metadata, *one.mutable_previous_metadata());
    }
  }
  out.set_end(page.end);
  out.set_through(page.through.value());
  out.set_blocked_until(page.blocked_until.value());
}

// Returns false if the message is malformed.
inline bool FromMessage(const internal::ChangedPage& in, kv::ChangesPage& page) {
  using Message = internal::ChangedPage::Change;
  page.changes.reserve(static_cast<std::size_t>(in.changes_size()));
  for (const Message& one : in.changes()) {
    if (one.kind() < Message::KIND_PUT || one.kind() > Message::KIND_EXPIRED) return false;
    page.changes.push_back({.kind = static_cast<kv::ChangeKind>(one.kind()),
                            .timestamp = Timestamp(one.timestamp()),
                            .key = one.key(),
                            .value = one.value(),
                            .expires_at_ms = one.expires_at_ms(),
                            .previous_version = Timestamp(one.previous_version()),
                            .previous_value = one.previous_value(),
                            .metadata = ReadKeyMetadata(one.metadata()),
                            .previous_metadata = ReadKeyMetadata(one.previous_metadata())});
  }
  page.end = in.end();
  page.through = Timestamp(in.through());
  page.blocked_until = Timestamp(in.blocked_until());
  return true;
}

}  // namespace flotilla
