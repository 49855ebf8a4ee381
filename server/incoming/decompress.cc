#include "server/incoming/decompress.h"

#include <fmt/format.h>
#include <zlib.h>

#include <algorithm>
#include <array>
#include <span>
#include <vector>

namespace flotilla {

namespace {

// Passes the result to `append`, in pieces.
template <class Append>
Status InflateParts(std::span<const std::string_view> parts, std::size_t bytes_max, Append append) {
  z_stream stream{};
  constexpr int kGzipOrDeflate = MAX_WBITS + 32;
  if (inflateInit2(&stream, kGzipOrDeflate) != Z_OK)
    return absl::InternalError("flotilla: cannot decompress the request");
  std::array<char, 24 << 10> chunk;
  int result = Z_OK;
  while (result == Z_OK && stream.total_out <= bytes_max) {
    for (; stream.avail_in == 0 && !parts.empty(); parts = parts.subspan(1)) {
      stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(parts.front().data()));
      stream.avail_in = static_cast<uInt>(parts.front().size());
    }
    stream.next_out = reinterpret_cast<Bytef*>(chunk.data());
    stream.avail_out = chunk.size();
    result = inflate(&stream, Z_NO_FLUSH);
    append(std::string_view(chunk.data(), chunk.size() - stream.avail_out));
  }
  inflateEnd(&stream);
  if (stream.total_out > bytes_max) {
    return absl::ResourceExhaustedError(
        fmt::format("flotilla: the request expands to more than {} bytes", bytes_max));
  }
  if (result != Z_STREAM_END || stream.avail_in > 0 ||
      !std::ranges::all_of(parts, &std::string_view::empty)) {
    return absl::InternalError("flotilla: the compressed request is corrupt");
  }
  return absl::OkStatus();
}

}  // namespace

StatusOr<std::string> Inflate(std::string_view compressed, std::size_t bytes_max) {
  std::string expanded;
  RETURN_IF_ERROR(
      InflateParts({&compressed, 1}, bytes_max, [&](std::string_view part) { expanded += part; }));
  return expanded;
}

grpc::Status DecompressRequest(grpc::ByteBuffer& message, std::size_t bytes_max) {
  if (message.Length() == 0 || CoreBufferOf(message)->data.raw.compression == GRPC_COMPRESS_NONE) {
    return {};
  }
  std::vector<grpc::Slice> input;
  if (const grpc::Status dumped = message.Dump(&input); !dumped.ok()) return dumped;
  std::vector<std::string_view> parts;
  parts.reserve(input.size());
  for (const grpc::Slice& one : input)
    parts.emplace_back(reinterpret_cast<const char*>(one.begin()), one.size());
  std::vector<grpc::Slice> output;
  const Status status = InflateParts(parts, bytes_max, [&](std::string_view part) {
    output.emplace_back(part.data(), part.size());
  });
  if (status.ok()) grpc::ByteBuffer(output.data(), output.size()).Swap(&message);
  return {static_cast<grpc::StatusCode>(status.code()), std::string(MessageOf(status))};
}

}  // namespace flotilla
