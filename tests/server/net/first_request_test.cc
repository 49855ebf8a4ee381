#include "server/net/first_request.h"

#include <gtest/gtest.h>

#include <string>

namespace flotilla {
namespace {

using Protocol = FirstRequest::Protocol;

std::string Http2Frame(char type, char flags, const std::string& payload = "") {
  return std::string{0, 0, static_cast<char>(payload.size()), type, flags, 0, 0, 0, 1} + payload;
}

// Index 31 of HPACK's static table is content-type.
std::string ContentTypeField(const std::string& value) {
  return std::string{0x5f, static_cast<char>(value.size())} + value;
}

std::string Http2Opening() { return "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + Http2Frame(4, 0); }

void ExpectForAllChunkSizes(const std::string& input, Protocol protocol,
                            const std::string& passed) {
  for (std::size_t size = 1; size <= input.size(); ++size) {
    FirstRequest first;
    std::string to_client;
    std::string to_server;
    for (std::size_t at = 0; at < input.size(); at += size) {
      first.Add(input.substr(at, size), to_client, to_server);
    }
    ASSERT_EQ(first.protocol(), protocol) << size;
    ASSERT_EQ(to_server, passed) << size;
    ASSERT_EQ(to_client.size(), protocol == Protocol::kHttp1 ? 0U : 9U) << size;
  }
}

TEST(FirstRequest, PassesHttp1Unchanged) {
  ExpectForAllChunkSizes("PUT / HTTP/1.1\r\n\r\n", Protocol::kHttp1, "PUT / HTTP/1.1\r\n\r\n");
}

TEST(FirstRequest, RemovesOnlyTheFirstAcknowledgment) {
  const std::string ack = Http2Frame(4, 1);
  const std::string call = Http2Frame(1, 4, ContentTypeField("application/grpc+proto"));
  // A payload may look like a frame.
  const std::string data = Http2Frame(0, 0, ack);
  const std::string passed = Http2Opening() + call + data + ack;
  ExpectForAllChunkSizes(Http2Opening() + ack + call + data + ack, Protocol::kGrpc, passed);
  ExpectForAllChunkSizes(Http2Opening() + call + data + ack + ack, Protocol::kGrpc, passed);
}

TEST(FirstRequest, ReadsPaddedAndContinuedHeaders) {
  for (const std::string type : {"application/grpc", "application/json"}) {
    const std::string field = ContentTypeField(type);
    const std::string input = Http2Opening() +
                              Http2Frame(1, 0x28, "\2prior" + field.substr(0, 5) + "..") +
                              Http2Frame(9, 4, field.substr(5));
    ExpectForAllChunkSizes(input, type.ends_with("grpc") ? Protocol::kGrpc : Protocol::kHttp2,
                           input);
  }
}

TEST(FirstRequest, TakesAnIdleClientForGrpc) {
  const std::string input = Http2Opening() + Http2Frame(6, 0, "12345678");
  ExpectForAllChunkSizes(input, Protocol::kGrpc, input);
}

}  // namespace
}  // namespace flotilla
