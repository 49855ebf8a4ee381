#include "shard/lost_writes/lost_writes_calls.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <mutex>
#include <utility>

#include "flotilla/internal/member_calls.pb.h"
#include "shard/wire/codec_parts.h"

namespace flotilla {
namespace {

// Of keys and values; a larger write travels alone.
constexpr std::size_t kPageBytes = 1 << 20;
// Some time is left for whoever is told that a node does not answer.
constexpr Duration kListTimeoutMax = std::chrono::seconds(2);

class LossGathering {
 public:
  LossGathering(std::size_t count, UniqueFunction<void(LostListing)> done)
      : missing_(count), done_(std::move(done)) {}

  void Take(NodeId node, const LostAnswer& answer) {
    std::unique_lock lock(mutex_);
    if (!answer.status.ok()) listing_.silent.push_back(node);
    for (const LostSuffix& suffix : answer.suffixes) listing_.found.emplace_back(node, suffix);
    if (--missing_ > 0) return;
    lock.unlock();
    std::sort(listing_.silent.begin(), listing_.silent.end());
    std::sort(listing_.found.begin(), listing_.found.end(), [](const auto& a, const auto& b) {
      return std::pair(a.first, NameOf(a.second)) < std::pair(b.first, NameOf(b.second));
    });
    done_(std::move(listing_));
  }

 private:
  std::mutex mutex_;
  LostListing listing_;
  std::size_t missing_;
  UniqueFunction<void(LostListing)> done_;
};

void WriteLostWrite(const LostWrite& write, internal::LostWritesResponse::Write& out) {
  out.set_timestamp(write.timestamp.value());
  out.set_keyspace_id(write.keyspace.value());
  out.set_kind(static_cast<internal::LostWritesResponse::WriteKind>(write.kind));
  out.set_key(write.key);
  out.set_value(write.value);
  out.set_end(write.end);
  out.set_ttl_ms(write.ttl_ms);
  out.set_conditional(write.conditional);
  out.set_txn_id(write.transaction.value());
}

bool ReadLostWrite(const internal::LostWritesResponse::Write& in, LostWrite& write) {
  write = {.timestamp = Timestamp(in.timestamp()),
           .keyspace = kv::KeyspaceId(in.keyspace_id()),
           .key = in.key(),
           .value = in.value(),
           .end = in.end(),
           .ttl_ms = in.ttl_ms(),
           .conditional = in.conditional(),
           .transaction = kv::TxnId(in.txn_id())};
  return ReadEnum(in.kind(), kv::WriteKind::kPut, kv::WriteKind::kDeleteRange, write.kind);
}

bool ReadLostFile(const internal::LostWritesResponse::File& in, LostSuffix& suffix) {
  suffix.damaged = in.corrupt();
  return DecodeLostSuffix(in.header(), suffix);
}

void WriteLostCursor(const LostCursor& cursor, internal::LostWritesCursor& out) {
  out.set_offset(cursor.offset);
  out.set_writes(cursor.writes);
}

}  // namespace

std::string EncodeLostRequest(const LostRequest& request) {
  internal::LostWritesRequest out;
  out.set_verb(static_cast<internal::LostWritesRequest::Verb>(request.verb));
  out.set_name(request.name);
  WriteLostCursor(request.from, *out.mutable_from());
  return out.SerializeAsString();
}

StatusOr<LostRequest> DecodeLostRequest(std::string_view bytes) {
  internal::LostWritesRequest in;
  LostRequest request;
  if (!ParseMessage(bytes, in) ||
      !ReadEnum(in.verb(), LostVerb::kList, LostVerb::kRemove, request.verb)) {
    return Malformed();
  }
  request.name = in.name();
  request.from = {.offset = in.from().offset(), .writes = in.from().writes()};
  return request;
}

std::string EncodeLostAnswer(const LostAnswer& answer) {
  internal::LostWritesResponse out;
  ToMessage(answer.status, *out.mutable_status());
  for (const LostSuffix& suffix : answer.suffixes) {
    internal::LostWritesResponse::File& file = *out.add_files();
    file.set_header(EncodeLostSuffix(suffix).substr(kLostFrameBytes));
    file.set_corrupt(suffix.damaged);
  }
  for (const LostWrite& write : answer.page.writes) WriteLostWrite(write, *out.add_writes());
  out.set_more(answer.page.more);
  WriteLostCursor(answer.page.next, *out.mutable_next());
  return out.SerializeAsString();
}

StatusOr<LostAnswer> DecodeLostAnswer(std::string_view bytes) {
  internal::LostWritesResponse in;
  LostAnswer answer;
  if (!ParseMessage(bytes, in) || !FromMessage(in.status(), answer.status) ||
      !ReadRepeated(in.files(), kForwardedMax, answer.suffixes, ReadLostFile) ||
      !ReadRepeated(in.writes(), kForwardedMax, answer.page.writes, ReadLostWrite)) {
    return Malformed();
  }
  answer.page.more = in.more();
  answer.page.next = {.offset = in.next().offset(), .writes = in.next().writes()};
  return answer;
}

LostWritesCalls::LostWritesCalls(World world) : world_(std::move(world)) {
  world_.calls->Handle(raft::PeerMethod::kLostWrites, [this](NodeId, std::uint64_t,
                                                             const Bytes& body,
                                                             raft::PeerCalls::Reply reply) {
    StatusOr<LostRequest> request = DecodeLostRequest(body.view());
    if (!request.ok()) {
      reply(Bytes(EncodeLostAnswer({.status = request.status()})));
      return;
    }
    world_.disk->Post([this, request = *std::move(request), reply = std::move(reply)]() mutable {
      reply(Bytes(EncodeLostAnswer(AnswerHere(request))));
    });
  });
}

LostAnswer LostWritesCalls::AnswerHere(const LostRequest& request) {
  LostAnswer answer;
  switch (request.verb) {
    case LostVerb::kList:
      answer.suffixes = world_.files->All();
      break;
    case LostVerb::kRead: {
      StatusOr<LostPage> page = world_.files->Read(request.name, request.from, kPageBytes);
      answer.status = page.status();
      if (page.ok()) answer.page = *std::move(page);
      break;
    }
    case LostVerb::kRemove:
      answer.status = world_.files->Remove(request.name);
      break;
  }
  return answer;
}

void LostWritesCalls::AskNode(NodeId node, const LostRequest& request, MonoTime deadline,
                              UniqueFunction<void(LostAnswer)> done) {
  if (node == world_.self()) {
    world_.disk->Post(
        [this, request, done = std::move(done)]() mutable { done(AnswerHere(request)); });
    return;
  }
  world_.calls->Call(node, raft::PeerMethod::kLostWrites, Bytes(EncodeLostRequest(request)),
                     std::max<Duration>(deadline - world_.clock->Now(), Duration(1)), {},
                     [done = std::move(done)](const StatusOr<Bytes>& body) mutable {
                       LostAnswer answer;
                       answer.status = body.status();
                       if (body.ok()) {
                         StatusOr<LostAnswer> decoded = DecodeLostAnswer(body->view());
                         answer.status = decoded.status();
                         if (decoded.ok()) answer = *std::move(decoded);
                       }
                       done(std::move(answer));
                     });
}

void LostWritesCalls::List(MonoTime deadline, UniqueFunction<void(LostListing)> done) {
  std::set<NodeId> nodes = world_.nodes();
  nodes.insert(world_.self());
  const MonoTime now = world_.clock->Now();
  const MonoTime until = now + std::min<Duration>((deadline - now) / 2, kListTimeoutMax);
  const auto gathering = std::make_shared<LossGathering>(nodes.size(), std::move(done));
  for (const NodeId node : nodes) {
    AskNode(node, {}, until,
            [gathering, node](const LostAnswer& answer) { gathering->Take(node, answer); });
  }
}

void LostWritesCalls::Ask(NodeId node, LostRequest request, MonoTime deadline,
                          UniqueFunction<void(LostAnswer)> done) {
  if (node) {
    AskNode(node, request, deadline, std::move(done));
    return;
  }
  List(deadline, [this, request = std::move(request), deadline,
                  done = std::move(done)](const LostListing& listing) mutable {
    for (const auto& [has, suffix] : listing.found) {
      if (NameOf(suffix) != request.name) continue;
      AskNode(has, request, deadline, std::move(done));
      return;
    }
    LostAnswer answer;
    answer.status =
        Error(Reason::kBadRequest,
              fmt::format("no reachable node has lost writes {}: see `kvctl lost-writes list`",
                          request.name));
    done(std::move(answer));
  });
}

}  // namespace flotilla
