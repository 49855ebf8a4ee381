#include "node/backup/chunk_uploader.h"

#include <utility>

#include "archive/files.h"
#include "base/crc32c.h"
#include "flotilla/internal/backup_calls.pb.h"
#include "shard/wire/codec_parts.h"
#include "shard/wire/export_codec.h"

namespace flotilla {
namespace {

// Longer than an export and a store's own retries take together.
constexpr Duration kUploadCallTimeout = std::chrono::seconds(45);
constexpr std::size_t kUploadsServedMax = 32;

}  // namespace

ChunkUploader::ChunkUploader(ClusterAccess* cluster, raft::PeerCalls* calls,
                             archive::StoreOpener open_store)
    : cluster_(cluster), calls_(calls), open_store_(std::move(open_store)) {
  calls_->Handle(raft::PeerMethod::kUploadChunk,
                 [this](NodeId, std::uint64_t, Bytes body, raft::PeerCalls::Reply reply) {
                   cluster_->scope().strand().Post(
                       [this, body = std::move(body), reply = std::move(reply)]() mutable {
                         if (!stopped_)
                           cluster_->scope().Spawn(Serve(std::move(body), std::move(reply)));
                       });
                 });
}

void ChunkUploader::Stop() {
  stopped_ = true;
  for (const auto& store : serving_) store->Cancel();
}

Task<StatusOr<UploadedChunk>> ChunkUploader::UploadHere(archive::ObjectStore* store,
                                                        kv::ExportRequest request,
                                                        std::string name) {
  GatewayCall call = ExportCall{std::move(request)};
  GatewayAnswer answer = co_await cluster_->Ask(std::move(call));
  if (!answer.status.ok()) co_return answer.status;
  UploadedChunk chunk{.page = std::get<kv::ExportPage>(std::move(answer.result)),
                      .leader = answer.origin.node};
  if (chunk.page.rows == 0) co_return chunk;
  std::string object = std::exchange(chunk.page.block, {});
  chunk.bytes = object.size();
  chunk.crc32c = Crc32c(object);
  const Status written = co_await archive::PutObject(store, std::move(name), std::move(object));
  if (!written.ok()) co_return written;
  co_return chunk;
}

Task<StatusOr<UploadedChunk>> ChunkUploader::Upload(BackupOperation* operation, NodeId node,
                                                    kv::ExportRequest request, std::string name) {
  const BackupLocation& location = operation->location();
  if (!node || location.client_store) {
    StatusOr<UploadedChunk> chunk =
        co_await UploadHere(operation->store(), std::move(request), std::move(name));
    co_return chunk;
  }
  internal::UploadChunkRequest message;
  ToMessage(request, *message.mutable_span());
  message.set_url(location.url);
  message.set_name(name);
  if (location.credentials) {
    message.set_access_key_id(location.credentials->access_key_id);
    message.set_secret_access_key(location.credentials->secret_access_key);
    message.set_session_token(location.credentials->session_token);
  }
  const archive::Pending<StatusOr<Bytes>> call;
  calls_->Call(node, raft::PeerMethod::kUploadChunk, Bytes(message.SerializeAsString()),
               kUploadCallTimeout, {}, operation->Abortable(call.Callback()));
  const StatusOr<Bytes> body = co_await call.Get();
  if (!body.ok()) co_return body.status();
  internal::UploadChunkResponse response;
  Status failure;
  if (!response.ParseFromString(std::string(body->view())) ||
      (response.has_error() ? !FromMessage(response.error(), failure)
                            : response.page().resume() <= request.start)) {
    co_return Error(Reason::kUnreachable, "a node sent a malformed response to an upload");
  }
  if (!failure.ok()) co_return failure;
  co_return UploadedChunk{.page = FromMessage(response.page()),
                          .bytes = response.page().block_bytes(),
                          .crc32c = response.crc32c(),
                          .leader = NodeId(response.leader_id())};
}

Task<> ChunkUploader::Serve(Bytes body, raft::PeerCalls::Reply reply) {
  internal::UploadChunkRequest request;
  if (!request.ParseFromString(std::string(body.view())) || request.span().as_of() == 0) co_return;
  archive::S3Location location{.url = request.url(), .credentials = {}};
  if (!request.access_key_id().empty()) {
    location.credentials = {request.access_key_id(), request.secret_access_key(),
                            request.session_token()};
  }
  const StatusOr<std::shared_ptr<archive::ObjectStore>> store = open_store_(location);
  StatusOr<UploadedChunk> chunk = Error(Reason::kOverloaded, "the node has too many uploads");
  if (!store.ok()) {
    chunk = store.status();
  } else if (serving_.size() < kUploadsServedMax) {
    const auto listed = serving_.insert(*store);
    chunk = co_await UploadHere(store->get(), FromMessage(request.span()), request.name());
    serving_.erase(listed);
  }
  internal::UploadChunkResponse response;
  if (chunk.ok()) {
    ToMessage(chunk->page, *response.mutable_page());
    response.mutable_page()->set_block_bytes(chunk->bytes);
    response.set_crc32c(chunk->crc32c);
    response.set_leader_id(chunk->leader.value());
  } else {
    ToMessage(stopped_ ? StoppingError() : chunk.status(), *response.mutable_error());
  }
  reply(Bytes(response.SerializeAsString()));
}

}  // namespace flotilla
