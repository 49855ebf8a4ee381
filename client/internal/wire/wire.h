// Wire: the library's plain requests as flotilla.v1 messages, and answers back. Internal.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "client/internal/call/call.h"
#include "client/options.h"

namespace flotilla::client {

std::unique_ptr<Call> GetCall(const std::string& keyspace, std::string key,
                              const ReadOptions& options, Callback<GetResult> done);
std::unique_ptr<Call> BatchGetCall(const std::string& keyspace, std::vector<std::string> keys,
                                   const ReadOptions& options,
                                   Callback<std::vector<GetResult>> done);
std::unique_ptr<Call> PutCall(const std::string& keyspace, std::string key, std::string value,
                              const WriteOptions& options, Callback<PutResult> done);
std::unique_ptr<Call> DeleteCall(const std::string& keyspace, std::string key,
                                 const WriteOptions& options, Callback<DeleteResult> done);
std::unique_ptr<Call> DeleteRangeCall(const std::string& keyspace, std::string start,
                                      std::string end, const WriteOptions& options,
                                      Callback<DeleteRangeResult> done);
// `value` nothing: the key is deleted when the condition holds.
std::unique_ptr<Call> CompareAndSetCall(const std::string& keyspace, std::string key,
                                        Condition condition, std::optional<std::string> value,
                                        const WriteOptions& options,
                                        Callback<CompareAndSetResult> done);
std::unique_ptr<Call> BatchCall(const std::string& keyspace, const WriteBatch& batch,
                                const WriteOptions& options, Callback<BatchResult> done);
// One page of at most `rows` rows.
std::unique_ptr<Call> ScanCall(const std::string& keyspace, const ScanOptions& options,
                               std::uint64_t rows, const std::string& token,
                               Callback<ScanPage> done);

// The key that says which shard the request is about: its first one; empty: none is named.
std::string_view RoutingKey(const v1::Request& request);

// Writes id, deadline and, for writes, the sequence numbers into the call's request; `seen` if it
// is in the client's session.
void Stamp(Call& call, std::uint32_t timeout_ms, Timestamp seen);

// Whether the response is of the request's kind.
bool Fits(const Call& call, const v1::Response& response);

// Null for an error.
const v1::ResponseHeader* HeaderOf(const v1::Response& response);

// All move the values out.
GetResult ToGetResult(v1::GetResult& result);
std::vector<GetResult> ToGetResults(google::protobuf::RepeatedPtrField<v1::GetResult>& results);
std::vector<Row> ToRows(google::protobuf::RepeatedPtrField<v1::Row>& rows);

// BAD_REQUEST unless it is UTF-8: a node refuses the whole message that names another, and with it
// the stream that others share.
Status CheckKeyspace(const std::optional<std::string>& name);

void SetDuration(Duration from, google::protobuf::Duration* to);
void SetCondition(const Condition& from, v1::Condition* to);
void SetFence(const Fence& from, v1::Fence* to);

// Gives the call's outcome, or its decoded response, to its callback. What that throws ends the
// process: the network's threads would swallow it, and the client would stand still.
void RunCallback(Call& call) noexcept;

}  // namespace flotilla::client
