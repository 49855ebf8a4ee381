#include "server/incoming/decompress.h"

#include <fmt/format.h>
#include <zlib.h>

#include <array>
#include <vector>

namespace flotilla {

grpc::Status DecompressRequest(grpc::ByteBuffer& message, std::size_t bytes_max) {
  if (message.Length() == 0 || CoreBufferOf(message)->data.raw.compression == GRPC_COMPRESS_NONE) {
    return {};
  }
  std::vector<grpc::Slice> input;
  z_stream stream{};
  constexpr int kGzipOrDeflate = MAX_WBITS + 32;
  if (!message.Dump(&input).ok() || inflateInit2(&stream, kGzipOrDeflate) != Z_OK) {
    return {grpc::StatusCode::INTERNAL, "flotilla: cannot decompress the request"};
  }
  std::vector<grpc::Slice> output;
  std::array<Bytef, 24 << 10> chunk;
  int result = Z_OK;
  for (auto next = input.begin(); result == Z_OK && stream.total_out <= bytes_max;) {
    for (; stream.avail_in == 0 && next != input.end(); ++next) {
      stream.next_in = const_cast<Bytef*>(next->begin());
      stream.avail_in = static_cast<uInt>(next->size());
    }
    stream.next_out = chunk.data();
    stream.avail_out = chunk.size();
    result = inflate(&stream, Z_NO_FLUSH);
    output.emplace_back(chunk.data(), chunk.size() - stream.avail_out);
  }
  inflateEnd(&stream);
  if (stream.total_out > bytes_max) {
    return {grpc::StatusCode::RESOURCE_EXHAUSTED,
            fmt::format("flotilla: the request expands to more than {} bytes", bytes_max)};
  }
  if (result != Z_STREAM_END || stream.total_in != message.Length()) {
    return {grpc::StatusCode::INTERNAL, "flotilla: the compressed request is corrupt"};
  }
  grpc::ByteBuffer(output.data(), output.size()).Swap(&message);
  return {};
}

}  // namespace flotilla
