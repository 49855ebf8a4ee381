#include "tests/sim/checks/etcd_history.h"

#include <fmt/format.h>

#include <algorithm>
#include <compare>
#include <map>
#include <set>

namespace flotilla::sim {
namespace {

namespace epb = etcdserverpb;
using EtcdState = std::map<std::string, mvccpb::KeyValue>;
// The state from each revision on.
using EtcdStates = std::map<std::int64_t, EtcdState>;

const EtcdState& StateAt(const EtcdStates& states, std::int64_t revision) {
  return std::prev(states.upper_bound(revision))->second;
}

bool InEtcdRange(const std::string& key, const std::string& start, const std::string& end) {
  return end.empty() ? key == start : key >= start && key < end;
}

template <class Request>
std::vector<mvccpb::KeyValue> Select(const EtcdState& state, const Request& request) {
  std::vector<mvccpb::KeyValue> selected;
  for (const auto& [key, one] : state) {
    if (InEtcdRange(key, request.key(), request.range_end())) selected.push_back(one);
  }
  return selected;
}

bool SameMessage(const google::protobuf::Message& a, const google::protobuf::Message& b) {
  return a.SerializeAsString() == b.SerializeAsString();
}

bool SameState(const EtcdState& a, const EtcdState& b) {
  return std::ranges::equal(
      a, b, [](const auto& x, const auto& y) { return SameMessage(x.second, y.second); });
}

// Runs a transaction at one revision. It knows only the options that EtcdLoad uses.
class EtcdModel {
 public:
  EtcdModel(const EtcdStates& states, const EtcdState& before, std::int64_t revision)
      : states_(states), before_(before), state_(before), revision_(revision) {}

  epb::TxnResponse Run(const epb::TxnRequest& txn) {
    epb::TxnResponse response;
    response.set_succeeded(
        std::ranges::all_of(txn.compare(), [&](const auto& one) { return Holds(one); }));
    for (const epb::RequestOp& op : response.succeeded() ? txn.success() : txn.failure()) {
      epb::ResponseOp& result = *response.add_responses();
      if (op.has_request_txn()) *result.mutable_response_txn() = Run(op.request_txn());
      if (op.has_request_range()) Range(op.request_range(), *result.mutable_response_range());
      if (op.has_request_put()) Put(op.request_put(), *result.mutable_response_put());
      if (op.has_request_delete_range())
        Delete(op.request_delete_range(), *result.mutable_response_delete_range());
    }
    return response;
  }
  const EtcdState& state() const { return state_; }

 private:
  bool Holds(const epb::Compare& compare) const {
    std::vector<mvccpb::KeyValue> found = Select(before_, compare);
    if (found.empty()) found.emplace_back();
    return std::ranges::all_of(found, [&](const mvccpb::KeyValue& one) {
      const auto order = compare.target() == epb::Compare::MOD
                             ? one.mod_revision() <=> compare.mod_revision()
                             : one.create_revision() <=> compare.create_revision();
      return compare.result() == epb::Compare::EQUAL ? std::is_eq(order) : std::is_lt(order);
    });
  }
  void Range(const epb::RangeRequest& request, epb::RangeResponse& response) const {
    for (const auto& one :
         Select(request.revision() > 0 ? StateAt(states_, request.revision()) : state_, request)) {
      response.set_count(response.count() + 1);
      response.set_more(request.limit() > 0 && response.count() > request.limit());
      if (!response.more()) *response.add_kvs() = one;
    }
  }
  void Put(const epb::PutRequest& request, epb::PutResponse& response) {
    mvccpb::KeyValue& one = state_[request.key()];
    if (one.version() > 0 && request.prev_kv()) *response.mutable_prev_kv() = one;
    if (one.version() == 0) one.set_create_revision(revision_);
    one.set_key(request.key());
    one.set_value(request.value());
    one.set_mod_revision(revision_);
    one.set_version(one.version() + 1);
    if (!request.ignore_lease()) one.set_lease(request.lease());
  }
  void Delete(const epb::DeleteRangeRequest& request, epb::DeleteRangeResponse& response) {
    for (const auto& one : Select(state_, request)) {
      state_.erase(one.key());
      response.set_deleted(response.deleted() + 1);
      if (request.prev_kv()) *response.add_prev_kvs() = one;
    }
  }

  const EtcdStates& states_;
  const EtcdState& before_;
  EtcdState state_;
  const std::int64_t revision_;
};

void ClearHeaders(epb::TxnResponse& response) {
  response.clear_header();
  for (epb::ResponseOp& op : *response.mutable_responses()) {
    if (op.has_response_txn()) ClearHeaders(*op.mutable_response_txn());
    if (op.has_response_range()) op.mutable_response_range()->clear_header();
    if (op.has_response_put()) op.mutable_response_put()->clear_header();
    if (op.has_response_delete_range()) op.mutable_response_delete_range()->clear_header();
  }
}

std::string ReplayEvents(const std::vector<mvccpb::Event>& events, EtcdStates& states) {
  for (const mvccpb::Event& event : events) {
    EtcdState& state =
        states.try_emplace(event.kv().mod_revision(), states.rbegin()->second).first->second;
    if (!SameMessage(event.prev_kv(), state[event.kv().key()])) {
      return "an etcd event has the wrong previous value: " + event.ShortDebugString();
    }
    state[event.kv().key()] = event.kv();
    if (event.type() == mvccpb::Event::DELETE) state.erase(event.kv().key());
  }
  return "";
}

// Each request has a revision of its own, even a read. It is added to `explained`.
std::string CheckResponse(const EtcdHistory::Request& request, epb::TxnResponse response,
                          const EtcdStates& states, std::set<std::int64_t>& explained) {
  const std::int64_t revision = response.header().revision();
  ClearHeaders(response);
  EtcdModel model(states, StateAt(states, revision - 1), revision);
  const epb::TxnResponse expected = model.Run(request.txn);
  std::string problem;
  if (revision <= request.floor) {
    problem = fmt::format("began after revision {} was reported", request.floor);
  } else if (!SameMessage(response, expected)) {
    problem = fmt::format("got {{{}}}, not {{{}}}", response.ShortDebugString(),
                          expected.ShortDebugString());
  } else if (!SameState(model.state(), StateAt(states, revision))) {
    problem = "does not match the events of that revision";
  } else if (explained.insert(revision).second) {
    return "";
  } else {
    problem = "shares that revision";
  }
  return fmt::format("the etcd request {{{}}} at revision {} {}", request.txn.ShortDebugString(),
                     revision, problem);
}

bool EndsOneLease(const EtcdState& before, const EtcdState& after) {
  return std::ranges::any_of(before, [&](const auto& leased) {
    EtcdState rest = before;
    std::erase_if(rest,
                  [&](const auto& one) { return one.second.lease() == leased.second.lease(); });
    return leased.second.lease() != 0 && SameState(rest, after);
  });
}

// Values are unique, so a put shows which request has made it. A deletion does not.
bool ExplainByUnknown(const EtcdStates& states, std::int64_t revision,
                      std::vector<const EtcdHistory::Request*>& unknown) {
  const EtcdState& after = states.at(revision);
  const auto cause = std::ranges::find_if(unknown, [&](const EtcdHistory::Request* request) {
    EtcdModel model(states, StateAt(states, revision - 1), revision);
    model.Run(request->txn);
    return request->floor < revision && SameState(model.state(), after);
  });
  if (cause == unknown.end()) return false;
  if (std::ranges::any_of(after,
                          [&](const auto& one) { return one.second.mod_revision() == revision; })) {
    unknown.erase(cause);
  }
  return true;
}

std::string CheckWatch(const EtcdHistory::Watch& watch, std::vector<mvccpb::Event> all) {
  std::erase_if(all, [&](const mvccpb::Event& event) {
    const mvccpb::KeyValue& one = event.kv();
    return one.mod_revision() > watch.position ||
           !InEtcdRange(one.key(), watch.key, watch.range_end);
  });
  if (std::ranges::equal(all, watch.events, SameMessage)) return "";
  return fmt::format(
      "the {} events of the etcd watch of [{}, {}) up to {} differ from the {} that happened",
      watch.events.size(), watch.key, watch.range_end, watch.position, all.size());
}

// Each key must be as it was at the header's revision, or at a later one.
std::string CheckSerializableList(const epb::RangeResponse& list, const EtcdStates& states) {
  const auto first = std::prev(states.upper_bound(list.header().revision()));
  EtcdState seen;
  for (const auto& [key, unused] : first->second) seen[key];
  for (const mvccpb::KeyValue& one : list.kvs()) seen[one.key()] = one;
  for (const auto& one : seen) {
    const auto matches = [&one](const auto& state) {
      const auto found = state.second.find(one.first);
      return SameMessage(one.second,
                         found != state.second.end() ? found->second : mvccpb::KeyValue());
    };
    if (std::any_of(first, states.end(), matches)) continue;
    return fmt::format("{} is too old or was never so in the serializable list {{{}}}", one.first,
                       list.ShortDebugString());
  }
  return "";
}

}  // namespace

std::string EtcdHistory::Watch::Add(const epb::WatchResponse& response) {
  const std::int64_t before = position;
  bool ordered = true;
  for (const mvccpb::Event& event : response.events()) {
    ordered = ordered && event.kv().mod_revision() >= std::max(position, before + 1);
    position = events.emplace_back(event).kv().mod_revision();
  }
  ordered = ordered && response.header().revision() >= position;
  position = response.header().revision();
  return ordered ? ""
                 : fmt::format("an etcd watch at revision {} got {{{}}}", before,
                               response.ShortDebugString());
}

std::string EtcdHistory::Check() const {
  EtcdStates states{{0, {}}};
  std::string failure = ReplayEvents(watches.front().events, states);
  std::set<std::int64_t> explained{0};
  std::vector<const Request*> unknown;
  for (const Request& request : requests) {
    if (!request.response) {
      unknown.push_back(&request);
    } else if (failure.empty()) {
      failure = CheckResponse(request, *request.response, states, explained);
    }
  }
  for (const auto& [revision, state] : states) {
    if (failure.empty() && !explained.contains(revision) &&
        !EndsOneLease(StateAt(states, revision - 1), state) &&
        !ExplainByUnknown(states, revision, unknown)) {
      failure =
          fmt::format("no etcd request and no lease explains the events of revision {}", revision);
    }
  }
  for (const epb::RangeResponse& list : lists) {
    if (failure.empty()) failure = CheckSerializableList(list, states);
  }
  for (const Watch& watch : watches) {
    if (failure.empty()) failure = CheckWatch(watch, watches.front().events);
  }
  return failure;
}

}  // namespace flotilla::sim
