#include "shard/peers/peer_transport.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "base/planted.h"
#include "flotilla/internal/node.pb.h"
#include "raft/peer_calls.h"
#include "raft/transport/codec.h"

namespace flotilla {
namespace {

// A relayed batch stops growing here; a single larger message travels alone.
constexpr std::size_t kRelayBatchBytesMax = 512 << 10;
constexpr int kStalledGroupsPerProbeMax = 16;

const raft::Call* RequestOf(const raft::PeerMessage& message, raft::PeerMethod method) {
  const auto* call = std::get_if<raft::Call>(&message.payload);
  const bool matches =
      call != nullptr && !call->answer && call->method == static_cast<std::uint32_t>(method);
  return matches ? call : nullptr;
}

raft::Call NotificationOf(raft::PeerMethod method, Bytes body, bool bulk = false) {
  return {.method = static_cast<std::uint32_t>(method), .bulk = bulk, .body = std::move(body)};
}

template <class Message>
bool ParseBody(const raft::Call& call, Message& message) {
  return message.ParseFromArray(call.body.view().data(), static_cast<int>(call.body.size()));
}

// Messages for one node that go through its relay together.
struct RelayRun {
  NodeId relay;
  NodeId to;
  bool bulk = false;
  std::size_t bytes = 0;
  std::vector<raft::PeerMessage> messages = {};
};

void AddToRuns(NodeId relay, raft::PeerMessage message, std::vector<RelayRun>& runs) {
  const auto* call = std::get_if<raft::Call>(&message.payload);
  const bool bulk = call != nullptr && call->bulk;
  const std::size_t bytes = raft::WireBytes(message);
  const auto last = std::find_if(runs.rbegin(), runs.rend(), [&](const RelayRun& run) {
    return run.to == message.to && run.bulk == bulk;
  });
  RelayRun& run = last != runs.rend() && last->bytes + bytes <= kRelayBatchBytesMax
                      ? *last
                      : runs.emplace_back(RelayRun{.relay = relay, .to = message.to, .bulk = bulk});
  run.bytes += bytes;
  run.messages.push_back(std::move(message));
}

using AddressCallDone = UniqueFunction<void(StatusOr<Bytes>)>;

AddressCallDone ConvertingResponse(raft::LegacyForm::Convert convert, AddressCallDone done) {
  return [convert, done = std::move(done)](StatusOr<Bytes> response) mutable {
    if (response.ok()) response = convert(*response);
    done(std::move(response));
  };
}

void CallInLegacyForm(raft::Transport* transport, const std::string& address,
                      const raft::LegacyForm& form, const Bytes& body, Duration timeout,
                      AddressCallDone done) {
  transport->CallAddress(address, form.legacy_method, form.request.to_legacy(body), timeout,
                         ConvertingResponse(form.response.from_legacy, std::move(done)));
}

}  // namespace

void PeerTransport::Enable(raft::Incarnation incarnation, Hooks hooks) {
  incarnation_ = incarnation;
  hooks_ = std::move(hooks);
}

void PeerTransport::SetStrict(bool strict) {
  const MutexLock lock(mutex_);
  gate_.SetStrict(strict);
}

void PeerTransport::Start(ClusterId cluster, NodeId self, raft::TransportHandler* handler) {
  {
    const MutexLock lock(mutex_);
    self_ = self;
  }
  // A node starts the transport a second time when it has become a member.
  if (handler_ == nullptr) handler_ = handler;
  inner_->Start(cluster, self, incarnation_ ? this : handler);
}

void PeerTransport::Stop() {
  {
    const MutexLock lock(mutex_);
    stopped_ = true;
  }
  inner_->Stop();
}

void PeerTransport::SetPeers(const std::vector<raft::PeerAddress>& peers) {
  {
    const MutexLock lock(mutex_);
    addresses_.clear();
    std::set<NodeId> nodes;
    for (const raft::PeerAddress& peer : peers) {
      addresses_[peer.node] = peer.address;
      nodes.insert(peer.node);
    }
    links_.SetPeers(nodes, clock_->Now());
    std::erase_if(round_trips_, [&](const auto& one) { return !nodes.contains(one.first); });
  }
  inner_->SetPeers(peers);
}

raft::PeerMessage PeerTransport::Envelope(NodeId to, raft::Call call) const {
  const MutexLock lock(mutex_);
  return {.from = self_,
          .to = to,
          .payload = std::move(call),
          .sender = {.incarnation = incarnation_, .log_position = hooks_.durable_position()}};
}

void PeerTransport::Send(std::vector<raft::PeerMessage> messages) {
  if (!incarnation_) {
    inner_->Send(std::move(messages));
    return;
  }
  // Whatever these messages acknowledge is at or below this position.
  const raft::SenderStamp stamp{.incarnation = incarnation_,
                                .log_position = hooks_.durable_position()};
  std::vector<RelayRun> runs;
  {
    const MutexLock lock(mutex_);
    std::size_t direct = 0;
    for (raft::PeerMessage& message : messages) {
      message.sender = stamp;
      PeerTraffic& traffic = traffic_[message.to];
      ++traffic.sent_messages;
      traffic.sent_bytes += raft::WireBytes(message);
      if (const NodeId relay = links_.RelayOf(message.to)) {
        AddToRuns(relay, std::move(message), runs);
      } else if (raft::PeerMessage& slot = messages[direct++]; &slot != &message) {
        slot = std::move(message);
      }
    }
    messages.resize(direct);
  }
  for (const RelayRun& run : runs) {
    internal::RelayedBatch batch;
    batch.set_from(run.messages.front().from.value());
    batch.set_to(run.to.value());
    batch.set_bulk(run.bulk);
    batch.set_batch(raft::EncodeMessages(run.messages));
    messages.push_back(Envelope(
        run.relay,
        NotificationOf(raft::PeerMethod::kRelay, Bytes(batch.SerializeAsString()), run.bulk)));
  }
  inner_->Send(std::move(messages));
}

void PeerTransport::CallAddress(const std::string& address, std::uint32_t method, Bytes body,
                                Duration timeout, AddressCallDone done) {
  const raft::LegacyForm* const form = translator_ ? translator_->FindByMethod(method) : nullptr;
  if (form == nullptr) {
    inner_->CallAddress(address, method, std::move(body), timeout, std::move(done));
  } else if (translator_->sends_legacy()) {
    CallInLegacyForm(inner_, address, *form, body, timeout, std::move(done));
  } else {
    // The cluster version binds only members: an older release may listen at this address.
    inner_->CallAddress(address, method, body, timeout,
                        [inner = inner_, address, form, body, timeout,
                         done = std::move(done)](StatusOr<Bytes> response) mutable {
                          if (ReasonOf(response.status()) == Reason::kUnimplemented) {
                            CallInLegacyForm(inner, address, *form, body, timeout, std::move(done));
                          } else {
                            done(std::move(response));
                          }
                        });
  }
}

void PeerTransport::SetAddressCallHandler(AddressCallHandler handler) {
  if (translator_ == nullptr || !handler) {
    inner_->SetAddressCallHandler(std::move(handler));
    return;
  }
  inner_->SetAddressCallHandler([translator = translator_, handler = std::move(handler)](
                                    std::uint32_t method, Bytes body, AddressCallDone reply) {
    if (const raft::LegacyForm* const form = translator->FindByLegacyMethod(method)) {
      handler(form->method, form->request.from_legacy(body),
              ConvertingResponse(form->response.to_legacy, std::move(reply)));
    } else {
      handler(method, std::move(body), std::move(reply));
    }
  });
}

void PeerTransport::OnMessages(std::vector<raft::PeerMessage> messages) {
  Receive(std::move(messages), /*relayed=*/false);
}

void PeerTransport::Receive(std::vector<raft::PeerMessage> messages, bool relayed) {
  if (messages.empty()) return;
  const NodeId from = messages.front().from;
  const raft::SenderStamp stamp = messages.front().sender;
  const MonoTime now = clock_->Now();
  IncarnationGate::Verdict verdict = IncarnationGate::Verdict::kDrop;
  bool unknown = false;
  bool reconnected = false;
  {
    const MutexLock lock(mutex_);
    if (stopped_ || fenced_.contains(from)) return;
    verdict = gate_.Check(from, stamp, relayed, now);
    if (verdict == IncarnationGate::Verdict::kDrop) return;
    std::uint64_t& received = traffic_[from].received_bytes;
    for (const raft::PeerMessage& message : messages) received += raft::WireBytes(message);
    unknown =
        !relayed && stamp.incarnation && gate_.Accepted(from).incarnation != stamp.incarnation;
    if (verdict == IncarnationGate::Verdict::kPass && !relayed) {
      reconnected = links_.NoteHeard(from, now);
    }
    if (verdict == IncarnationGate::Verdict::kHold && !relayed) {
      gate_.Hold(std::exchange(messages, {}), now);
    }
  }
  if (reconnected) on_reconnected_(from);
  if (unknown) hooks_.verify(from);
  if (verdict != IncarnationGate::Verdict::kPass) return;
  std::erase_if(messages, [&](const raft::PeerMessage& message) {
    const raft::Call* const probe = RequestOf(message, raft::PeerMethod::kProbe);
    const raft::Call* const relay = RequestOf(message, raft::PeerMethod::kRelay);
    if (probe != nullptr && !relayed) OnProbe(from, *probe);
    if (relay != nullptr && !relayed) OnRelay(from, *relay);
    return probe != nullptr || relay != nullptr;
  });
  if (!messages.empty()) handler_->OnMessages(std::move(messages));
}

void PeerTransport::OnProbe(NodeId from, const raft::Call& call) {
  internal::LinkProbe probe;
  if (!ParseBody(call, probe)) return;
  std::set<NodeId> linked;
  for (const std::uint64_t node : probe.linked_nodes()) linked.emplace(node);
  const MutexLock lock(mutex_);
  links_.NoteProbe(from, probe.hears_recipient(), std::move(linked));
  RoundTripMeter& meter = round_trips_[from];
  meter.NoteProbe({probe.sent_us(), probe.echo_us()}, clock_->Now());
  if (meter.value() > Duration(0)) traffic_[from].AddRoundTrip(meter.value());
  links_.NoteSlowDisk(from, probe.slow_disk());
  reported_stalled_.erase(from);
  for (const std::uint64_t group : probe.stalled_groups()) reported_stalled_[from].emplace(group);
}

void PeerTransport::OnRelay(NodeId from, const raft::Call& call) {
  internal::RelayedBatch batch;
  if (!ParseBody(call, batch)) return;
  const NodeId origin(batch.from());
  const NodeId to(batch.to());
  NodeId self;
  {
    const MutexLock lock(mutex_);
    self = self_;
  }
  if (!origin || origin == self) return;
  if (to == self) {
    auto messages = raft::DecodeMessages(batch.batch(), origin, self);
    if (!messages.ok()) return;
    std::vector<LinkTable::RouteChange> changes;
    {
      const MutexLock lock(mutex_);
      changes = links_.NoteRelayed(origin, from, clock_->Now());
    }
    Announce(changes);
    Receive(*std::move(messages), /*relayed=*/true);
  } else if (origin == from) {
    // The second hop is always direct, so that no message can circulate.
    std::vector<raft::PeerMessage> onward;
    onward.push_back(
        Envelope(to, NotificationOf(raft::PeerMethod::kRelay, call.body, batch.bulk())));
    inner_->Send(std::move(onward));
  }
}

void PeerTransport::OnUnreachable(NodeId node) {
  std::vector<LinkTable::RouteChange> changes;
  bool relayed = false;
  {
    const MutexLock lock(mutex_);
    relayed = static_cast<bool>(links_.RelayOf(node));
    changes = links_.NoteLost(node);
    ++traffic_[node].failures;
  }
  // The transport keeps dialing a relayed node. Those failures lose no message.
  if (!relayed) handler_->OnUnreachable(node);
  Announce(changes);
}

std::map<NodeId, PeerTraffic> PeerTransport::Traffic() const {
  const MutexLock lock(mutex_);
  std::map<NodeId, PeerTraffic> current;
  for (const auto& [node, traffic] : traffic_) {
    if (addresses_.contains(node)) current[node] = traffic;
  }
  return current;
}

void PeerTransport::OnReachable(NodeId node) {
  hooks_.verify(node);
  handler_->OnReachable(node);
}

// Messages on the old route are lost, unless it merely gives way to a direct link that works again.
void PeerTransport::Announce(const std::vector<LinkTable::RouteChange>& changes) {
  if (changes.empty()) return;
  const std::vector<LinkStatus> links = Links();
  for (const LinkTable::RouteChange& change : changes) {
    const auto link = std::ranges::find(links, change.node, &LinkStatus::node);
    if (link != links.end() && link->direct()) continue;
    handler_->OnUnreachable(change.node);
    if (change.new_relay) handler_->OnReachable(change.node);
  }
}

void PeerTransport::Tick(const StalledReplicas& stalled) {
  const MonoTime now = clock_->Now();
  std::vector<LinkTable::RouteChange> changes;
  std::vector<std::pair<NodeId, internal::LinkProbe>> probes;
  {
    const MutexLock lock(mutex_);
    if (stopped_) return;
    gate_.DropExpired(now);
    changes = links_.Update(now, gate_.strict() && !Planted(Plant::kNoRelay));
    std::erase_if(reported_stalled_, [&](const auto& by) {
      mutex_.AssertHeld();
      return !links_.Hears(by.first, now);
    });
    const std::set<NodeId> linked = links_.Linked(now);
    for (const auto& [node, address] : addresses_) {
      // Release 0.1.0 knows no probes.
      if (!gate_.strict() && (!gate_.Accepted(node).incarnation || gate_.Unstamped(node))) continue;
      internal::LinkProbe& probe = probes.emplace_back(node, internal::LinkProbe()).second;
      probe.set_hears_recipient(links_.Hears(node, now));
      const RoundTripMeter::Stamps stamps = round_trips_[node].ForProbe(now);
      probe.set_slow_disk(slow_disk_.load());
      probe.set_sent_us(stamps.sent_us);
      probe.set_echo_us(stamps.echo_us);
      for (const NodeId other : linked) probe.add_linked_nodes(other.value());
      const auto groups = stalled.find(node);
      if (groups == stalled.end()) continue;
      for (const GroupId group : groups->second) {
        if (probe.stalled_groups_size() == kStalledGroupsPerProbeMax) break;
        probe.add_stalled_groups(group.value());
      }
    }
  }
  std::vector<raft::PeerMessage> messages;
  for (const auto& [node, probe] : probes) {
    messages.push_back(
        Envelope(node, NotificationOf(raft::PeerMethod::kProbe, Bytes(probe.SerializeAsString()))));
  }
  inner_->Send(std::move(messages));
  Announce(changes);
}

void PeerTransport::Open() {
  IncarnationGate::Released released;
  {
    const MutexLock lock(mutex_);
    released = gate_.Open();
  }
  for (auto& messages : released) Receive(std::move(messages), /*relayed=*/false);
}

void PeerTransport::Accept(NodeId node, const raft::SenderStamp& stamp) {
  IncarnationGate::Released released;
  {
    const MutexLock lock(mutex_);
    released = gate_.Accept(node, stamp, clock_->Now());
  }
  for (auto& messages : released) Receive(std::move(messages), /*relayed=*/false);
}

void PeerTransport::Reject(NodeId node, raft::Incarnation incarnation) {
  const MutexLock lock(mutex_);
  gate_.Reject(node, incarnation);
}

void PeerTransport::Fence(const std::set<NodeId>& nodes) {
  if (Planted(Plant::kRecoveryUnfenced)) return;
  const MutexLock lock(mutex_);
  fenced_.insert(nodes.begin(), nodes.end());
}

bool PeerTransport::IsFenced(NodeId node) const {
  const MutexLock lock(mutex_);
  return fenced_.contains(node);
}

void PeerTransport::Forget(NodeId node) {
  const MutexLock lock(mutex_);
  gate_.Forget(node);
}

raft::SenderStamp PeerTransport::Accepted(NodeId node) const {
  const MutexLock lock(mutex_);
  return gate_.Accepted(node);
}

MonoTime PeerTransport::HeardAt(NodeId node) const {
  const MutexLock lock(mutex_);
  return gate_.HeardAt(node);
}

std::map<NodeId, std::string> PeerTransport::Addresses() const {
  const MutexLock lock(mutex_);
  return addresses_;
}

std::vector<LinkStatus> PeerTransport::Links() const {
  const MutexLock lock(mutex_);
  return links_.Statuses(clock_->Now());
}

Duration PeerTransport::RoundTrip(NodeId node) const {
  const MutexLock lock(mutex_);
  const auto found = round_trips_.find(node);
  const bool known = found != round_trips_.end() && !Planted(Plant::kRoundTripIgnored);
  return known ? found->second.value() : Duration(0);
}

StalledReplicas PeerTransport::ReportedStalled() const {
  const MutexLock lock(mutex_);
  return reported_stalled_;
}

bool PeerTransport::MostDisksAreSlow() const {
  const MonoTime now = clock_->Now();
  const MutexLock lock(mutex_);
  return links_.MostDisksAreSlow(slow_disk_.load(), now);
}

std::optional<std::vector<raft::PeerMessage>> RelayedMessagesOf(const raft::PeerMessage& message) {
  const raft::Call* const call = RequestOf(message, raft::PeerMethod::kRelay);
  internal::RelayedBatch batch;
  if (call == nullptr || !ParseBody(*call, batch) || NodeId(batch.from()) != message.from) {
    return std::nullopt;
  }
  auto messages = raft::DecodeMessages(batch.batch(), message.from, NodeId(batch.to()));
  if (!messages.ok()) return std::nullopt;
  return *std::move(messages);
}

}  // namespace flotilla
