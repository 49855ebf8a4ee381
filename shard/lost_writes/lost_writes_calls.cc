#include "shard/lost_writes/lost_writes_calls.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <mutex>
#include <utility>

#include "base/coding.h"
#include "shard/wire/codec_parts.h"
#include "shard/wire/forward_codec.h"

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

void AppendWrite(std::string& out, const LostWrite& write) {
  AppendFixed64(out, write.timestamp.value());
  AppendVarint(out, write.keyspace.value());
  AppendByte(out, static_cast<std::uint8_t>(write.kind));
  AppendPrefixed(out, write.key);
  AppendPrefixed(out, write.value);
  AppendPrefixed(out, write.end);
  AppendVarint(out, write.ttl_ms);
  AppendByte(out, write.conditional ? 1 : 0);
  AppendFixed64(out, write.transaction.value());
}

bool ReadWrite(Reader& reader, LostWrite& write) {
  std::uint64_t timestamp = 0;
  std::uint64_t keyspace = 0;
  std::uint8_t kind = 0;
  std::uint8_t conditional = 0;
  std::uint64_t transaction = 0;
  if (!reader.Fixed64(timestamp) || !reader.Varint(keyspace) || keyspace > UINT32_MAX ||
      !reader.Byte(kind) || kind < 1 ||
      kind > static_cast<std::uint8_t>(kv::WriteKind::kDeleteRange) ||
      !ReadText(reader, write.key) || !ReadText(reader, write.value) ||
      !ReadText(reader, write.end) || !reader.Varint(write.ttl_ms) || !reader.Byte(conditional) ||
      conditional > 1 || !reader.Fixed64(transaction)) {
    return false;
  }
  write.timestamp = Timestamp(timestamp);
  write.keyspace = kv::KeyspaceId(static_cast<std::uint32_t>(keyspace));
  write.kind = static_cast<kv::WriteKind>(kind);
  write.conditional = conditional == 1;
  write.transaction = kv::TxnId(transaction);
  return true;
}

// As its file begins with it; a damaged one has its name and its size.
void AppendSuffix(std::string& out, const LostSuffix& suffix) {
  AppendByte(out, suffix.damaged ? 1 : 0);
  AppendPrefixed(out, std::string_view(EncodeLostSuffix(suffix)).substr(kLostFrameBytes));
}

bool ReadListedSuffix(Reader& reader, LostSuffix& suffix) {
  std::uint8_t damaged = 0;
  std::string_view contents;
  if (!reader.Byte(damaged) || damaged > 1 || !reader.Prefixed(contents)) return false;
  suffix.damaged = damaged == 1;
  return DecodeLostSuffix(contents, suffix);
}

template <class One, class Read>
bool ReadList(Reader& reader, std::vector<One>& list, Read read) {
  std::uint64_t count = 0;
  if (!reader.Varint(count) || count > kForwardedMax) return false;
  for (std::uint64_t i = 0; i < count; ++i) {
    if (!read(reader, list.emplace_back())) return false;
  }
  return true;
}

void AppendCursor(std::string& out, const LostCursor& cursor) {
  AppendVarint(out, cursor.offset);
  AppendVarint(out, cursor.writes);
}

bool ReadCursor(Reader& reader, LostCursor& cursor) {
  return reader.Varint(cursor.offset) && reader.Varint(cursor.writes);
}

}  // namespace

std::string EncodeLostRequest(const LostRequest& request) {
  std::string out;
  AppendByte(out, static_cast<std::uint8_t>(request.verb));
  AppendPrefixed(out, request.name);
  AppendCursor(out, request.from);
  return out;
}

StatusOr<LostRequest> DecodeLostRequest(std::string_view bytes) {
  Reader reader(bytes);
  LostRequest request;
  std::uint8_t verb = 0;
  if (!reader.Byte(verb) || verb < 1 || verb > static_cast<std::uint8_t>(LostVerb::kRemove) ||
      !ReadText(reader, request.name) || !ReadCursor(reader, request.from) || !reader.empty()) {
    return Malformed();
  }
  request.verb = static_cast<LostVerb>(verb);
  return request;
}

std::string EncodeLostAnswer(const LostAnswer& answer) {
  std::string out;
  AppendStatus(out, answer.status);
  AppendVarint(out, answer.suffixes.size());
  for (const LostSuffix& suffix : answer.suffixes) AppendSuffix(out, suffix);
  AppendVarint(out, answer.page.writes.size());
  for (const LostWrite& write : answer.page.writes) AppendWrite(out, write);
  AppendByte(out, answer.page.more ? 1 : 0);
  AppendCursor(out, answer.page.next);
  return out;
}

StatusOr<LostAnswer> DecodeLostAnswer(std::string_view bytes) {
  Reader reader(bytes);
  LostAnswer answer;
  std::uint8_t more = 0;
  if (!ReadStatus(reader, answer.status) || !ReadList(reader, answer.suffixes, ReadListedSuffix) ||
      !ReadList(reader, answer.page.writes, ReadWrite) || !reader.Byte(more) || more > 1 ||
      !ReadCursor(reader, answer.page.next) || !reader.empty()) {
    return Malformed();
  }
  answer.page.more = more == 1;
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
