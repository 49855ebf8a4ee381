#include "server/etcd/net/decompress.h"

#include <fmt/format.h>
#include <zlib.h>

#include <memory>

#include "server/etcd/api/errors.h"

namespace flotilla::etcd {
namespace {

bool IsCompressedMessage(const grpc::ByteBuffer& message) {
  // There is no accessor, but gRPC asserts that a ByteBuffer is represented as this pointer.
  static_assert(sizeof message == sizeof(void*));
  const auto* const buffer = reinterpret_cast<grpc_byte_buffer* const&>(message);
  return buffer != nullptr && buffer->data.raw.compression != GRPC_COMPRESS_NONE;
}

}  // namespace

Status DecompressRequest(grpc::ByteBuffer& message, std::size_t bytes_max) {
  if (!IsCompressedMessage(message) || message.Length() == 0) return absl::OkStatus();
  grpc::Slice input;
  z_stream stream{};
  constexpr int kGzipOrDeflate = MAX_WBITS + 32;
  if (!message.DumpToSingleSlice(&input).ok() || inflateInit2(&stream, kGzipOrDeflate) != Z_OK) {
    return ErrorOf(absl::StatusCode::kInternal, "flotilla: cannot decompress the request");
  }
  const auto output = std::make_unique_for_overwrite<Bytef[]>(bytes_max + 1);
  stream.next_in = const_cast<Bytef*>(input.begin());
  stream.avail_in = static_cast<uInt>(input.size());
  stream.next_out = output.get();
  stream.avail_out = static_cast<uInt>(bytes_max + 1);
  const bool whole = inflate(&stream, Z_FINISH) == Z_STREAM_END && stream.avail_in == 0;
  const std::size_t bytes = stream.total_out;
  inflateEnd(&stream);
  if (bytes > bytes_max) {
    return ErrorOf(absl::StatusCode::kResourceExhausted,
                   fmt::format("flotilla: the request expands to more than {} bytes", bytes_max));
  }
  if (!whole) {
    return ErrorOf(absl::StatusCode::kInternal, "flotilla: the compressed request is corrupt");
  }
  const grpc::Slice expanded(output.get(), bytes);
  grpc::ByteBuffer(&expanded, 1).Swap(&message);
  return absl::OkStatus();
}

}  // namespace flotilla::etcd
