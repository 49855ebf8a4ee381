#include "raft/transport/codec.h"

#include <utility>

#include "base/coding.h"

namespace flotilla::raft {
namespace {

// Entries of up to so many bytes are copied whatever came with them.
constexpr std::size_t kCopiedBytesMax = 64 << 10;

Status Malformed(std::string_view what) {
  return Error(Reason::kBadRequest, std::string("a peer sent a malformed ") + std::string(what));
}

void SetBytes(std::string* field, std::string_view bytes) {
  field->assign(bytes.data(), bytes.size());
}

// Begins a length-delimited field of Protocol Buffers.
void AppendFieldHeader(std::string& out, std::uint64_t number, std::size_t bytes) {
  AppendVarint(out, number << 3 | 2);
  AppendVarint(out, bytes);
}

struct BodyEncoder {
  internal::GroupMessage& out;

  void operator()(const VoteRequest& body) const {
    auto& to = *out.mutable_vote_request();
    to.set_last_index(body.last_index.value());
    to.set_last_term(body.last_term.value());
    to.set_pre_vote(body.pre_vote);
    to.set_transfer(body.transfer);
  }
  void operator()(const VoteReply& body) const {
    auto& to = *out.mutable_vote_reply();
    to.set_pre_vote(body.pre_vote);
    to.set_granted(body.granted);
  }
  void operator()(const AppendRequest& body) const {
    auto& to = *out.mutable_append_request();
    to.set_previous_index(body.previous_index.value());
    to.set_previous_term(body.previous_term.value());
    to.set_commit(body.commit.value());
    to.mutable_entries()->Reserve(static_cast<int>(body.entries.size()));
    for (const Entry& entry : body.entries) {
      auto& one = *to.add_entries();
      one.set_term(entry.term.value());
      one.set_kind(static_cast<std::uint32_t>(entry.kind));
      SetBytes(one.mutable_payload(), entry.payload.view());
    }
  }
  void operator()(const AppendReply& body) const {
    auto& to = *out.mutable_append_reply();
    to.set_accepted(body.accepted);
    to.set_match(body.match.value());
    to.set_rejected(body.rejected.value());
    to.set_hint_index(body.hint_index.value());
    to.set_hint_term(body.hint_term.value());
    to.set_read_round(body.read_round);
  }
  void operator()(const Heartbeat& body) const {
    auto& to = *out.mutable_heartbeat();
    to.set_commit(body.commit.value());
    to.set_read_round(body.read_round);
    to.set_quiesce(body.quiesce);
  }
  void operator()(const HeartbeatReply& body) const {
    auto& to = *out.mutable_heartbeat_reply();
    to.set_read_round(body.read_round);
    to.set_promise_us(body.promise_us);
    if (!body.log_end) return;
    to.set_last_index(body.log_end->index.value());
    to.set_last_term(body.log_end->term.value());
  }
  void operator()(const SnapshotRequest& body) const {
    auto& to = *out.mutable_snapshot_request();
    to.set_index(body.mark.index.value());
    to.set_term(body.mark.term.value());
    to.set_configuration(EncodeConfiguration(body.mark.configuration));
  }
  void operator()(const TimeoutNow&) const { out.mutable_timeout_now(); }
  void operator()(const ReadIndexRequest& body) const {
    out.mutable_read_index_request()->set_context(body.context);
  }
  void operator()(const ReadIndexReply& body) const {
    auto& to = *out.mutable_read_index_reply();
    to.set_context(body.context);
    if (body.index) to.set_index(body.index->value());
  }
};

Bytes ShareBytes(const std::shared_ptr<const internal::PeerBatch>& owner, const std::string& text) {
  return Bytes(owner, text);
}

// The payloads one behind the other, in memory of their own.
Bytes CopyPayloads(const internal::AppendRequest& in, std::size_t bytes) {
  if (bytes == 0) return Bytes();
  std::string all;
  all.reserve(bytes);
  for (const internal::LogEntry& entry : in.entries()) all += entry.payload();
  return Bytes(std::move(all));
}

Status DecodeAppend(const std::shared_ptr<const internal::PeerBatch>& owner,
                    const internal::AppendRequest& in, AppendRequest& out) {
  std::size_t bytes = 0;
  for (const internal::LogEntry& entry : in.entries()) bytes += entry.payload().size();
  // The log caches payloads for long and counts nothing but them: what travelled in the same batch
  // must not stay in memory for their sake.
  const bool copies = bytes <= kCopiedBytesMax || bytes < owner->ByteSizeLong() / 2;
  const Bytes copy = copies ? CopyPayloads(in, bytes) : Bytes();
  std::size_t offset = 0;
  out.previous_index = Index(in.previous_index());
  out.previous_term = Term(in.previous_term());
  out.commit = Index(in.commit());
  out.entries.reserve(static_cast<std::size_t>(in.entries_size()));
  Index index = out.previous_index;
  Term term = out.previous_term;
  for (const internal::LogEntry& entry : in.entries()) {
    index = index.Next();
    if (entry.kind() > static_cast<std::uint32_t>(kLastEntryKind) || Term(entry.term()) < term) {
      return Malformed("log entry");
    }
    term = Term(entry.term());
    const std::string& payload = entry.payload();
    out.entries.push_back(
        {.term = term,
         .index = index,
         .kind = static_cast<EntryKind>(entry.kind()),
         .payload = copies ? copy.Slice(offset, payload.size()) : ShareBytes(owner, payload)});
    offset += payload.size();
    Configuration configuration;
    if (out.entries.back().kind == EntryKind::kConfiguration &&
        !DecodeConfiguration(payload, configuration)) {
      return Malformed("configuration");
    }
  }
  return absl::OkStatus();
}

Status DecodeBody(const std::shared_ptr<const internal::PeerBatch>& owner,
                  const internal::GroupMessage& in, MessageBody& out) {
  switch (in.body_case()) {
    case internal::GroupMessage::kVoteRequest: {
      const auto& body = in.vote_request();
      out = VoteRequest{.last_index = Index(body.last_index()),
                        .last_term = Term(body.last_term()),
                        .pre_vote = body.pre_vote(),
                        .transfer = body.transfer()};
      return absl::OkStatus();
    }
    case internal::GroupMessage::kVoteReply:
      out = VoteReply{.pre_vote = in.vote_reply().pre_vote(), .granted = in.vote_reply().granted()};
      return absl::OkStatus();
    case internal::GroupMessage::kAppendRequest: {
      AppendRequest body;
      RETURN_IF_ERROR(DecodeAppend(owner, in.append_request(), body));
      out = std::move(body);
      return absl::OkStatus();
    }
    case internal::GroupMessage::kAppendReply: {
      const auto& body = in.append_reply();
      out = AppendReply{.accepted = body.accepted(),
                        .match = Index(body.match()),
                        .rejected = Index(body.rejected()),
                        .hint_index = Index(body.hint_index()),
                        .hint_term = Term(body.hint_term()),
                        .read_round = body.read_round()};
      return absl::OkStatus();
    }
    case internal::GroupMessage::kHeartbeat: {
      const auto& body = in.heartbeat();
      out = Heartbeat{.commit = Index(body.commit()),
                      .read_round = body.read_round(),
                      .quiesce = body.quiesce()};
      return absl::OkStatus();
    }
    case internal::GroupMessage::kHeartbeatReply: {
      const auto& body = in.heartbeat_reply();
      HeartbeatReply reply{.read_round = body.read_round(), .promise_us = body.promise_us()};
      if (body.has_last_index()) {
        reply.log_end = LogEnd{.term = Term(body.last_term()), .index = Index(body.last_index())};
      }
      out = reply;
      return absl::OkStatus();
    }
    case internal::GroupMessage::kSnapshotRequest: {
      SnapshotRequest body;
      body.mark.index = Index(in.snapshot_request().index());
      body.mark.term = Term(in.snapshot_request().term());
      if (!DecodeConfiguration(in.snapshot_request().configuration(), body.mark.configuration)) {
        return Malformed("configuration");
      }
      out = std::move(body);
      return absl::OkStatus();
    }
    case internal::GroupMessage::kTimeoutNow:
      out = TimeoutNow{};
      return absl::OkStatus();
    case internal::GroupMessage::kReadIndexRequest:
      out = ReadIndexRequest{.context = in.read_index_request().context()};
      return absl::OkStatus();
    case internal::GroupMessage::kReadIndexReply: {
      ReadIndexReply body{.context = in.read_index_reply().context(), .index = std::nullopt};
      if (in.read_index_reply().has_index()) body.index = Index(in.read_index_reply().index());
      out = body;
      return absl::OkStatus();
    }
    case internal::GroupMessage::BODY_NOT_SET:
      break;
  }
  return Malformed("message: unknown kind");
}

}  // namespace

void AddToBatch(const PeerMessage& message, internal::PeerBatch& batch) {
  batch.set_incarnation(message.sender.incarnation.value());
  batch.set_log_position(std::max(batch.log_position(), message.sender.log_position.value()));
  if (const auto* call = std::get_if<Call>(&message.payload)) {
    auto& out = *batch.add_calls();
    out.set_id(call->id);
    out.set_answer(call->answer);
    out.set_method(call->method);
    out.set_unimplemented(call->unimplemented);
    SetBytes(out.mutable_body(), call->body.view());
    return;
  }
  const auto& group = std::get<GroupMessage>(message.payload);
  auto& out = *batch.add_messages();
  out.set_group_id(group.group.value());
  out.set_term(group.message.term.value());
  std::visit(BodyEncoder{out}, group.message.body);
}

StatusOr<std::vector<PeerMessage>> DecodeBatch(std::shared_ptr<const internal::PeerBatch> batch,
                                               NodeId from, NodeId to) {
  const SenderStamp sender{.incarnation = Incarnation(batch->incarnation()),
                           .log_position = LogPosition(batch->log_position())};
  std::vector<PeerMessage> messages;
  messages.reserve(static_cast<std::size_t>(batch->messages_size()) +
                   static_cast<std::size_t>(batch->calls_size()));
  for (const internal::GroupMessage& in : batch->messages()) {
    GroupMessage group;
    group.group = GroupId(in.group_id());
    group.message.from = from;
    group.message.to = to;
    group.message.term = Term(in.term());
    RETURN_IF_ERROR(DecodeBody(batch, in, group.message.body));
    messages.push_back({.from = from, .to = to, .payload = std::move(group), .sender = sender});
  }
  for (const internal::NodeCall& in : batch->calls()) {
    Call call;
    call.id = in.id();
    call.answer = in.answer();
    call.method = in.method();
    call.unimplemented = in.unimplemented();
    call.body = ShareBytes(batch, in.body());
    messages.push_back({.from = from, .to = to, .payload = std::move(call), .sender = sender});
  }
  return messages;
}

std::string EncodeMessages(const std::vector<PeerMessage>& messages) {
  internal::PeerBatch batch;
  for (const PeerMessage& message : messages) AddToBatch(message, batch);
  return batch.SerializeAsString();
}

std::vector<Bytes> EncodeInParts(const std::vector<PeerMessage>& messages) {
  const Call* const only = messages.size() == 1 ? std::get_if<Call>(&messages[0].payload) : nullptr;
  if (only == nullptr || only->body.size() <= kCopiedBytesMax) {
    return {Bytes(EncodeMessages(messages))};
  }
  PeerMessage message = messages.front();
  const Bytes body = std::exchange(std::get<Call>(message.payload).body, {});
  internal::PeerBatch batch;
  AddToBatch(message, batch);
  std::string call = batch.calls(0).SerializeAsString();
  AppendFieldHeader(call, internal::NodeCall::kBodyFieldNumber, body.size());
  batch.clear_calls();
  std::string head = batch.SerializeAsString();
  AppendFieldHeader(head, internal::PeerBatch::kCallsFieldNumber, call.size() + body.size());
  return {Bytes(head + call), body};
}

StatusOr<std::vector<PeerMessage>> DecodeMessages(std::string_view bytes, NodeId from, NodeId to) {
  auto batch = std::make_shared<internal::PeerBatch>();
  if (!batch->ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
    return Malformed("batch");
  }
  return DecodeBatch(std::move(batch), from, to);
}

std::size_t WireBytes(const PeerMessage& message) {
  constexpr std::size_t kOverhead = 48;
  if (const auto* call = std::get_if<Call>(&message.payload)) return kOverhead + call->body.size();
  std::size_t bytes = kOverhead;
  const auto& group = std::get<GroupMessage>(message.payload);
  if (const auto* append = std::get_if<AppendRequest>(&group.message.body)) {
    for (const Entry& entry : append->entries) bytes += entry.payload.size() + 16;
  }
  return bytes;
}

}  // namespace flotilla::raft
