// What flotilla_feed_bench needs of Flotilla and of etcd: unary writes, and streams of watches.
#pragma once

#include <grpcpp/grpcpp.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/check.h"
#include "etcd/server.grpc.pb.h"
#include "flotilla/v1/kv.grpc.pb.h"
#include "flotilla/v1/watch.grpc.pb.h"

namespace flotilla::bench {

struct WatchedRange {
  std::string start;
  std::string end;
};

struct WatchCallbacks {
  std::function<void()> on_created;
  std::function<void(const std::string& key)> on_event;
};

struct FlotillaFeeds {
  std::string keyspace;

  void Put(const std::shared_ptr<grpc::Channel>& channel, const std::string& key,
           const std::string& value) const {
    grpc::ClientContext context;
    v1::PutRequest request;
    request.mutable_header()->set_keyspace(keyspace);
    request.set_key(key);
    request.set_value(value);
    v1::PutResponse response;
    const grpc::Status status = v1::KV::NewStub(channel)->Put(&context, request, &response);
    CHECK(status.ok()) << status.error_message();
  }

  void PutAll(const std::shared_ptr<grpc::Channel>& channel, const std::vector<std::string>& keys,
              const std::string& value) const {
    grpc::ClientContext context;
    v1::BatchRequest request;
    request.mutable_header()->set_keyspace(keyspace);
    for (const std::string& key : keys) {
      auto& put = *request.add_operations()->mutable_put();
      put.set_key(key);
      put.set_value(value);
    }
    v1::BatchResponse response;
    const grpc::Status status = v1::KV::NewStub(channel)->Batch(&context, request, &response);
    CHECK(status.ok()) << status.error_message();
  }

  // Returns when the context is cancelled.
  void Watch(const std::shared_ptr<grpc::Channel>& channel, grpc::ClientContext& context,
             const std::vector<WatchedRange>& ranges, const WatchCallbacks& callbacks) const {
    const auto stream = v1::Watches::NewStub(channel)->Watch(&context);
    v1::WatchRequest request;
    for (const WatchedRange& range : ranges) {
      v1::WatchCreate& create = *request.add_create();
      create.set_watch_id(static_cast<std::uint64_t>(request.create_size()));
      create.set_keyspace(keyspace);
      create.set_start(range.start);
      create.set_end(range.end);
    }
    stream->Write(request);
    for (v1::WatchResponse response; stream->Read(&response);) {
      for (const v1::WatchUpdate& update : response.updates()) {
        CHECK(!update.has_error()) << update.error().message();
        if (update.has_created()) callbacks.on_created();
        for (const v1::WatchEvent& event : update.events().events())
          callbacks.on_event(event.key());
      }
    }
  }
};

struct EtcdFeeds {
  static void Put(const std::shared_ptr<grpc::Channel>& channel, const std::string& key,
                  const std::string& value) {
    grpc::ClientContext context;
    etcdserverpb::PutRequest request;
    request.set_key(key);
    request.set_value(value);
    etcdserverpb::PutResponse response;
    const grpc::Status status =
        etcdserverpb::KV::NewStub(channel)->Put(&context, request, &response);
    CHECK(status.ok()) << status.error_message();
  }

  static void PutAll(const std::shared_ptr<grpc::Channel>& channel,
                     const std::vector<std::string>& keys, const std::string& value) {
    grpc::ClientContext context;
    etcdserverpb::TxnRequest request;
    for (const std::string& key : keys) {
      auto& put = *request.add_success()->mutable_request_put();
      put.set_key(key);
      put.set_value(value);
    }
    etcdserverpb::TxnResponse response;
    const grpc::Status status =
        etcdserverpb::KV::NewStub(channel)->Txn(&context, request, &response);
    CHECK(status.ok()) << status.error_message();
  }

  static void Watch(const std::shared_ptr<grpc::Channel>& channel, grpc::ClientContext& context,
                    const std::vector<WatchedRange>& ranges, const WatchCallbacks& callbacks) {
    const auto stream = etcdserverpb::Watch::NewStub(channel)->Watch(&context);
    etcdserverpb::WatchResponse response;
    for (const WatchedRange& range : ranges) {
      etcdserverpb::WatchRequest request;
      request.mutable_create_request()->set_key(range.start);
      request.mutable_create_request()->set_range_end(range.end);
      CHECK(stream->Write(request) && stream->Read(&response) && response.created());
      callbacks.on_created();
    }
    while (stream->Read(&response)) {
      CHECK(!response.canceled());
      for (const mvccpb::Event& event : response.events()) callbacks.on_event(event.kv().key());
    }
  }
};

}  // namespace flotilla::bench
