#include "server/incoming/arriving_requests.h"

#include <algorithm>

#include "server/net/grpc_calls.h"

namespace flotilla {
namespace {

constexpr Duration kArrivalCheckPeriod = std::chrono::milliseconds(10);
constexpr Duration kQuietArrivalCheckPeriod = std::chrono::milliseconds(20);
// More streams than this are examined less often.
constexpr std::size_t kStreamsPerCheck = 500;
// This much of a unary request may have arrived before its first check.
constexpr std::size_t kUnseenBytes = 2 << 20;
// An allowance for headers, pings and flow control, for each message and each check.
constexpr std::size_t kFramingBytes = 4 << 10;
// Streams are measured only once memory is short, by which time most of their bytes have arrived.
constexpr std::size_t kStreamBytesFactor = 3;
// The remains of canceled calls can look like this much of an incomplete message.
constexpr std::size_t kStrayBytesMax = 16 << 20;
constexpr std::size_t kFarTooLarge = SIZE_MAX;

}  // namespace

grpc::Status ArrivingRequests::RefusalOf(ReadKind kind) const {
  if (kind == ReadKind::kUnary) return options_.refusal;
  return {grpc::StatusCode::UNAVAILABLE,
          "flotilla: the node has no memory for the messages that this connection is sending"};
}

void ArrivingRequests::AddConnection(int descriptor) {
  const MutexLock lock(mutex_);
  counters_.Add(descriptor);
}

ArrivingRequests::Position ArrivingRequests::Add(grpc::ServerContextBase* context, ReadKind kind) {
  const MutexLock lock(mutex_);
  ScheduleCheck(kArrivalCheckPeriod);
  std::list<Entry>& entries = kind == ReadKind::kUnary ? unary_ : streams_;
  return entries.insert(entries.end(), {.context = context, .kind = kind});
}

bool ArrivingRequests::Remove(Position position, std::size_t bytes) {
  const MutexLock lock(mutex_);
  if (!backlogs_.empty()) {
    const auto found = backlogs_.find(ClientAddressOf(*position->context));
    if (found != backlogs_.end()) {
      // An unknown part of a failed request has arrived, so its connection is measured again.
      if (bytes == 0 && position->kind == ReadKind::kUnary) found->second.incomplete = 0;
      found->second.completed += bytes + bytes / 64 + kFramingBytes;
    }
  }
  const bool refused = position->refused;
  (position->kind == ReadKind::kUnary ? unary_ : streams_).erase(position);
  return !refused;
}

void ArrivingRequests::ScheduleCheck(Duration after) {
  if (!std::exchange(check_scheduled_, true)) strand_->After(after, [this] { RefuseExcess(); });
}

ArrivingRequests::ByConnection ArrivingRequests::FindSlow(std::list<Entry>& entries) {
  ByConnection slow;
  for (Entry& entry : entries) {
    if (entry.address.empty()) {
      entry.address = ClientAddressOf(*entry.context);
    } else if (!entry.refused) {
      slow[entry.address].push_back(&entry);
    }
  }
  return slow;
}

void ArrivingRequests::RankUnary(const ByConnection& slow, bool is_short, ByRank& ranks) {
  // Smaller calls pass a slow one.
  const std::size_t passing = options_.bytes_max / (is_short ? 8 : 1);
  for (const auto& [address, calls] : slow) {
    const std::uint64_t received = counters_.BytesFrom(address);
    for (std::size_t rank = 0; Entry* const entry : calls) {
      if (entry->calls == 0) entry->received_before = received;
      entry->calls = std::max(entry->calls, calls.size());
      const std::size_t since = received - std::min(received, entry->received_before);
      if (since > entry->calls * options_.message_bytes_max + passing) {
        ranks.insert({rank, {entry, kFarTooLarge}});
      } else {
        const std::size_t bytes = (is_short ? kUnseenBytes : 0) + since / entry->calls;
        ranks.insert({rank++, {entry, std::min(bytes, options_.message_bytes_max)}});
      }
    }
  }
}

void ArrivingRequests::RankStreams(const ByConnection& slow_unary, ByRank& ranks) {
  const std::map<std::string, Backlog> earlier = std::exchange(backlogs_, {});
  for (auto& [address, reads] : FindSlow(streams_)) {
    if (slow_unary.contains(address)) continue;
    Backlog& backlog = backlogs_[address];
    backlog.received = counters_.BytesFrom(address);
    const auto found = earlier.find(address);
    if (found == earlier.end()) continue;
    const Backlog& before = found->second;
    const std::uint64_t total = backlog.received + before.incomplete;
    backlog.incomplete =
        total - std::min(total, before.received + before.completed + kFramingBytes);
    const ReadKind kind = std::ranges::min(reads, {}, &Entry::kind)->kind;
    const bool is_small = kind == ReadKind::kSmallMessages;
    if (backlog.incomplete <= (is_small ? kStrayBytesMax : 0)) continue;
    std::erase_if(reads, [kind](const Entry* one) { return one->kind != kind; });
    for (std::size_t rank = 0; Entry* const entry : reads) {
      ranks.insert({rank++, {entry, is_small ? kFarTooLarge : backlog.incomplete / reads.size()}});
    }
  }
}

std::vector<ArrivingRequests::Entry*> ArrivingRequests::FindExcess(bool is_short) {
  ByRank ranks;
  const ByConnection slow = FindSlow(unary_);
  RankUnary(slow, is_short, ranks);
  if (!is_short || streams_.empty()) {
    backlogs_.clear();
  } else if (checks_++ % (1 + streams_.size() / kStreamsPerCheck) == 0) {
    RankStreams(slow, ranks);
  }
  std::vector<Entry*> excess;
  for (std::size_t room = options_.bytes_max * (is_short ? 1 : 2);
       const auto& [rank, read] : ranks) {
    const auto [entry, bytes] = read;
    if (bytes <= std::max(room, kSmallResponseBytes)) {
      room -= std::min(entry->kind == ReadKind::kUnary ? bytes : kStreamBytesFactor * bytes, room);
      continue;
    }
    excess.push_back(entry);
    if (entry->kind == ReadKind::kUnary) continue;
    std::uint64_t& incomplete = backlogs_[entry->address].incomplete;
    incomplete -= std::min(incomplete, bytes);
  }
  return excess;
}

void ArrivingRequests::RefuseExcess() {
  const bool is_short = options_.pressure();
  std::vector<std::pair<grpc_call*, ReadKind>> refused;
  {
    const MutexLock lock(mutex_);
    check_scheduled_ = false;
    if (!unary_.empty() || !streams_.empty()) {
      ScheduleCheck(is_short || !unary_.empty() ? kArrivalCheckPeriod : kQuietArrivalCheckPeriod);
    }
    for (Entry* const entry : FindExcess(is_short)) {
      entry->refused = true;
      grpc_call_ref(refused.emplace_back(entry->context->c_call(), entry->kind).first);
    }
  }
  for (const auto& [call, kind] : refused) {
    CancelCall(call, RefusalOf(kind));
    grpc_call_unref(call);
  }
}

}  // namespace flotilla
