#include "shard/routing/scatter.h"

#include <algorithm>
#include <map>
#include <numeric>
#include <type_traits>
#include <utility>

#include "base/check.h"
#include "base/planted.h"
#include "kv/format/key_codec.h"
#include "kv/format/slots.h"
#include "kv/mvcc/page_builder.h"
#include "kv/mvcc/page_overlay.h"
#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

// Before a part that was turned away is parted again: the directory needs a moment.
constexpr Duration kScatterPause = std::chrono::milliseconds(10);

// Splits and merges one kind of read. Every kind whose target may span shards needs a
// specialization, with a constructor and a ReadTimestamp() like those below.
template <class Call>
class ScatteredRead;

template <>
class ScatteredRead<BatchGetCall> final : public Scatter {
 public:
  static Timestamp& ReadTimestamp(BatchGetCall& call) { return call.as_of; }

  ScatteredRead(const World& world, const GatewayRequest& request, const BatchGetCall& call,
                Done done)
      : Scatter(world, request, std::move(done)),
        call_(call),
        bytes_max_(request.answer_bytes_max),
        parts_(1),
        results_(call_.keys.size()) {
    parts_[0].resize(call_.keys.size());
    std::iota(parts_[0].begin(), parts_[0].end(), std::size_t{0});
  }

 private:
  using Numbers = std::vector<std::size_t>;  // of keys in the request

  void Divide(Part part, const DirectoryImage& image) override {
    std::map<GroupId, Numbers> by_shard;
    for (const std::size_t key : parts_[part]) {
      const ShardDescriptor* shard = image.Locate(kv::EncodeKey(call_.keyspace, call_.keys[key]));
      by_shard[shard == nullptr ? GroupId() : shard->group].push_back(key);
    }
    for (auto& [group, keys] : by_shard) {
      BatchGetCall call{.keyspace = call_.keyspace,
                        .consistency = call_.consistency,
                        .keys = {},
                        .as_of = call_.as_of,
                        .lock = call_.lock,
                        .reader = call_.reader};
      for (const std::size_t key : keys) call.keys.push_back(call_.keys[key]);
      parts_.push_back(std::move(keys));
      Add(std::move(call));
    }
  }

  void Take(Part part, GatewayAnswer& answer) override {
    auto& found = std::get<std::vector<kv::GetResult>>(answer.result);
    const Numbers& keys = parts_[part];
    for (std::size_t i = 0; i < keys.size(); ++i) {
      bytes_ += found[i].value.size();
      results_[keys[i]] = std::move(found[i]);
    }
    if (bytes_ > bytes_max_) answer.status = kv::ValuesTooLarge(results_.size());
  }

  void Finish(GatewayAnswer& answer) override { answer.result = std::move(results_); }

  const BatchGetCall call_;
  const std::size_t bytes_max_;
  std::vector<Numbers> parts_;
  std::vector<kv::GetResult> results_;
  std::size_t bytes_ = 0;  // of their values
};

// Each part is asked for a little more than its share of the page, since keys are spread evenly by
// their hashes; the page ends where the first of them does.
template <>
class ScatteredRead<ScanCall> final : public Scatter {
 public:
  static Timestamp& ReadTimestamp(ScanCall& call) { return call.request.as_of; }

  ScatteredRead(const World& world, const GatewayRequest& request, const ScanCall& call, Done done)
      : Scatter(world, request, std::move(done)),
        call_(call),
        limit_(static_cast<std::uint32_t>(kv::LimitOf(call_.request))),
        parts_(1, {call_.request.first_slot, call_.request.past_last_slot}) {}

 private:
  struct Slots {
    std::uint32_t first;
    std::uint32_t past_last;
  };

  void Divide(Part part, const DirectoryImage& image) override {
    const Slots whole = parts_[part];
    const kv::KeyspaceId keyspace = call_.request.keyspace;
    const auto shards = image.Overlapping(kv::SlotBound(keyspace, whole.first),
                                          kv::SlotBound(keyspace, whole.past_last));
    if (shards.empty()) {
      parts_.push_back(whole);
      Add(call_);  // whose error says why
    }
    const auto share = static_cast<std::uint32_t>(limit_ / std::max<std::size_t>(shards.size(), 1));
    for (const ShardDescriptor* shard : shards) {
      const auto first = kv::SlotOfEncoded(shard->start);
      const auto end = kv::SlotOfEncoded(shard->end);
      Slots slots = whole;
      if (first) slots.first = std::max<std::uint32_t>(slots.first, first->value());
      if (end && shard->end < kv::KeyspaceEnd(keyspace)) {
        slots.past_last = std::min<std::uint32_t>(slots.past_last, end->value());
      }
      ScanCall call = call_;
      call.request.first_slot = slots.first;
      call.request.past_last_slot = slots.past_last;
      call.request.limit = std::min<std::uint32_t>(limit_, share + share / 2 + kSpareRows);
      parts_.push_back(slots);
      Add(std::move(call));
    }
  }

  bool Before(const std::string& a, const std::string& b) const {
    return call_.request.reverse ? a > b : a < b;
  }

  void Take(Part, GatewayAnswer& answer) override {
    auto& page = std::get<kv::ScanPage>(answer.result);
    for (const kv::ScanRow& row : page.rows) bytes_ += row.key.size() + row.value.size();
    std::move(page.rows.begin(), page.rows.end(), std::back_inserter(page_.rows));
    std::move(page.locked.begin(), page.locked.end(), std::back_inserter(page_.locked));
    if (page.more && (!page_.more || Before(page.resume_key, page_.resume_key))) {
      page_.resume_key = page.resume_key;
    }
    page_.more |= page.more;
    // Many shards may have given far more than a page takes.
    if (bytes_ > kv::kScanBytesMax) Shorten();
  }

  void Finish(GatewayAnswer& answer) override {
    Shorten();
    answer.result = std::move(page_);
  }

  // To the page that the parts make which have come so far.
  void Shorten() {
    const bool reverse = call_.request.reverse;
    std::vector<kv::ScanRow>& rows = page_.rows;
    std::sort(rows.begin(), rows.end(),
              [&](const kv::ScanRow& a, const kv::ScanRow& b) { return Before(a.key, b.key); });
    // What lies behind the end of a part may not be all that there is.
    if (page_.more && !Planted(Plant::kPartsUntrimmed)) {
      std::erase_if(rows, [&](const kv::ScanRow& row) {
        return reverse ? row.key < page_.resume_key : row.key >= page_.resume_key;
      });
    }
    kv::LimitPage(call_.request, page_);
    bytes_ = 0;
  }

  static constexpr std::uint32_t kSpareRows = 16;

  const ScanCall call_;
  const std::uint32_t limit_;
  std::vector<Slots> parts_;
  kv::ScanPage page_;
  std::size_t bytes_ = 0;  // of rows that have come since it was shortened
};

// Calls `visitor` with the call, which must be a read whose target may span shards.
template <class Variant, class Visitor>
void VisitScatteredRead(Variant& variant, Visitor visitor) {
  std::visit(
      [&]<class Call>(Call& call) {
        using Traits = RequestTraits<std::remove_const_t<Call>>;
        using Target = decltype(Traits::Target(call));
        constexpr bool kMayScatter = Target::kMaySpanShards && Traits::kReadsStore;
        CHECK(kMayScatter);
        if constexpr (kMayScatter) visitor(call);
      },
      variant);
}

bool IsAsynchronousShard(const ShardDescriptor* shard, const DirectoryImage& image) {
  return shard != nullptr && image.ReplicationOf(shard->group).asynchronous();
}

bool HasAsynchronousShard(const KeyListTarget& target, const DirectoryImage& image) {
  return std::ranges::any_of(target.keys, [&](const std::string& key) {
    return IsAsynchronousShard(image.Locate(kv::EncodeKey(target.keyspace, key)), image);
  });
}

bool HasAsynchronousShard(const RangeTarget& target, const DirectoryImage& image) {
  return std::ranges::any_of(
      image.Overlapping(kv::SlotBound(target.keyspace, target.first_slot),
                        kv::SlotBound(target.keyspace, target.past_last_slot)),
      [&](const ShardDescriptor* shard) { return IsAsynchronousShard(shard, image); });
}

}  // namespace

bool MeetsAsynchronous(const GatewayRequest& request, const DirectoryImage& image) {
  bool found = false;
  VisitScatteredRead(request.call, [&]<class Call>(const Call& call) {
    found = HasAsynchronousShard(RequestTraits<Call>::Target(call), image);
  });
  return found;
}

void SetScatterTimestamp(GatewayRequest& request, Timestamp as_of) {
  VisitScatteredRead(request.call, [&]<class Call>(Call& call) {
    ScatteredRead<Call>::ReadTimestamp(call) = as_of;
  });
}

void Scatter::Start(const World& world, const GatewayRequest& request, Done done) {
  std::shared_ptr<Scatter> scatter;
  VisitScatteredRead(request.call, [&]<class Call>(const Call& call) {
    scatter = std::make_shared<ScatteredRead<Call>>(world, request, call, std::move(done));
  });
  scatter->Ask({0});
}

void Scatter::Ask(const std::vector<Part>& parts) {
  const std::shared_ptr<const DirectoryImage> image = world_.image();
  std::vector<GatewayRequest> requests;
  {
    std::lock_guard lock(mutex_);
    if (!done_) return;
    for (const Part part : parts) Divide(part, *image);
    requests.swap(to_ask_);
    open_ += requests.size();
    --open_;
  }
  world_.submit(std::move(requests), shared_from_this());
}

void Scatter::OnAnswers(std::vector<GatewayAnswer> answers) {
  std::vector<Part> again;
  Done done;
  {
    std::lock_guard lock(mutex_);
    if (!done_) return;
    for (GatewayAnswer& answer : answers) {
      --open_;
      const auto part = static_cast<Part>(answer.id);
      if (ReasonOf(answer.status) == Reason::kWrongShard) {
        again.push_back(part);
        continue;
      }
      // It names no group and no node: several have answered.
      AnswerOrigin& origin = answer_.origin;
      origin.timestamp = std::max(origin.timestamp, answer.origin.timestamp);
      origin.staleness = std::max(origin.staleness, answer.origin.staleness);
      if (answer.status.ok()) Take(part, answer);
      if (!answer.status.ok()) answer_.status = answer.status;
    }
    const bool failed = !answer_.status.ok();
    if (!failed && !again.empty()) {
      ++open_;  // nothing ends before they are asked for
    } else if (failed || open_ == 0) {
      done = std::exchange(done_, nullptr);
      Finish(answer_);
      if (failed) answer_.result = std::monostate();
    } else {
      return;
    }
  }
  if (done) {
    done(std::move(answer_));
    return;
  }
  world_.strand->After(kScatterPause,
                       [self = shared_from_this(), again = std::move(again)] { self->Ask(again); });
}

}  // namespace flotilla
