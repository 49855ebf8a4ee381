// Converts exports to and from their messages. A page's block is left to the caller.
#pragma once

#include "flotilla/internal/forwarding.pb.h"
#include "kv/types/export.h"

namespace flotilla {

inline void ToMessage(const kv::ExportRequest& request, internal::ExportSpan& out) {
  out.set_start(request.start);
  out.set_end(request.end);
  out.set_as_of(request.as_of.value());
  out.set_history(request.history);
  out.set_since(request.since.value());
  out.set_keys_only(request.keys_only);
  out.set_throttled(request.throttled);
  out.set_page_bytes(request.page_bytes);
  out.set_key_metadata(request.key_metadata);
}

inline kv::ExportRequest FromMessage(const internal::ExportSpan& in) {
  return {.start = in.start(),
          .end = in.end(),
          .as_of = Timestamp(in.as_of()),
          .history = in.history(),
          .since = Timestamp(in.since()),
          .keys_only = in.keys_only(),
          .throttled = in.throttled(),
          .page_bytes = in.page_bytes(),
          .key_metadata = in.key_metadata()};
}

inline void ToMessage(const kv::ExportPage& page, internal::ExportedPage& out) {
  out.set_block_bytes(page.block.size());
  out.set_rows(page.rows);
  out.set_raw_bytes(page.raw_bytes);
  out.set_resume(page.resume);
  out.set_splits_key(page.splits_key);
  out.set_complete_since(page.complete_since.value());
}

inline kv::ExportPage FromMessage(const internal::ExportedPage& in) {
  return {.rows = in.rows(),
          .raw_bytes = in.raw_bytes(),
          .resume = in.resume(),
          .splits_key = in.splits_key(),
          .complete_since = Timestamp(in.complete_since())};
}

}  // namespace flotilla
