// IdleResetFilter: removes from a client's bytes each RST_STREAM for a stream that it never opened.
//
// gRPC's C core sends one if a call's deadline passes before its headers are written. RFC 9113
// makes that an error of the connection, and nghttp2 would fail all its calls. etcd ignores it. No
// I/O.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"

namespace flotilla::http2 {

class IdleResetFilter {
 public:
  // Takes the connection's next bytes, from its preface on, and gives `pass` those that remain.
  // Returns false as soon as that does.
  bool Feed(std::string_view bytes, absl::FunctionRef<bool(std::string_view)> pass);

 private:
  // Takes a whole frame header.
  void BeginFrame(std::string_view header);

  // What is left of the preface, or of the frame's payload.
  std::size_t remaining_ = 24;
  bool drops_ = false;
  // The start of a frame header whose end has not arrived.
  std::string header_;
  std::uint32_t newest_stream_ = 0;
};

}  // namespace flotilla::http2
