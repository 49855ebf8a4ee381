// flotilla_feed_bench: one measurement of watches or leases, for `./dev bench suite`. It prints one
// line of JSON. The modes that hold watches open print theirs first, and end with standard input.

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdio>
#include <iostream>
#include <list>
#include <thread>

#include "flotilla/v1/lease.grpc.pb.h"
#include "tests/bench/feed_systems.h"
#include "tests/cli11.h"

namespace flotilla::bench {
namespace {

using SteadyClock = std::chrono::steady_clock;
using Seconds = std::chrono::duration<double>;

struct FeedBenchOptions {
  std::string mode;
  std::vector<std::string> endpoints;
  bool etcd = false;
  std::string keyspace;
  std::size_t count = 1;
  std::size_t batch = 1;
  double seconds = 3;
};

const std::string kFeedBenchValue(256, 'v');

// A connection of its own to one of the nodes.
std::shared_ptr<grpc::Channel> ConnectTo(const FeedBenchOptions& options, std::size_t number) {
  grpc::ChannelArguments arguments;
  arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  arguments.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
  arguments.SetMaxReceiveMessageSize(-1);
  auto channel = grpc::CreateCustomChannel(options.endpoints[number % options.endpoints.size()],
                                           grpc::InsecureChannelCredentials(), arguments);
  // A call would fail with the first attempt to connect.
  CHECK(channel->WaitForConnected(std::chrono::system_clock::now() + std::chrono::seconds(20)));
  return channel;
}

template <class Condition>
void AwaitWithinAMinute(Condition condition) {
  const auto end = SteadyClock::now() + std::chrono::minutes(1);
  while (!condition()) {
    CHECK(SteadyClock::now() < end) << "the watches did not get there within a minute";
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  }
}

template <class Work>
void OnThreads(std::size_t count, Work work) {
  std::vector<std::jthread> threads;
  for (std::size_t i = 0; i < count; ++i) threads.emplace_back(work, i);
}

// Streams of watches, each with a thread and a connection.
class WatchStreams {
 public:
  WatchStreams() = default;
  WatchStreams(const WatchStreams&) = delete;
  WatchStreams& operator=(const WatchStreams&) = delete;
  ~WatchStreams() {
    for (grpc::ClientContext& context : contexts_) context.TryCancel();
  }

  // Returns when the watches are created.
  template <class System>
  void Open(const System& system, const std::shared_ptr<grpc::Channel>& channel,
            const std::vector<WatchedRange>& ranges,
            const std::function<void(const std::string&)>& on_event) {
    const std::size_t wanted = created_.load() + ranges.size();
    threads_.emplace_back([=, this, &context = contexts_.emplace_back()] {
      system.Watch(channel, context, ranges, {[this] { ++created_; }, on_event});
    });
    AwaitWithinAMinute([&] { return created_.load() == wanted; });
  }

 private:
  std::atomic<std::size_t> created_{0};
  std::list<grpc::ClientContext> contexts_;
  std::vector<std::jthread> threads_;
};

// One put at a time through each node in turn, and a watch on the same node.
template <class System>
void MeasureEventLatency(const System& system, const FeedBenchOptions& options) {
  std::vector<double> after_ack_us;
  std::vector<double> after_send_us;
  for (std::size_t node = 0; node < options.endpoints.size(); ++node) {
    std::atomic<SteadyClock::time_point> arrived;
    std::atomic<std::size_t> events{0};
    WatchStreams streams;
    streams.Open(system, ConnectTo(options, node), {{"l/", "l0"}}, [&](const std::string&) {
      arrived.store(SteadyClock::now());
      ++events;
    });
    const auto channel = ConnectTo(options, node);
    const auto end = SteadyClock::now() +
                     Seconds(options.seconds) / static_cast<double>(options.endpoints.size());
    for (std::size_t i = 1; SteadyClock::now() < end; ++i) {
      const auto sent = SteadyClock::now();
      system.Put(channel, fmt::format("l/{}", i), kFeedBenchValue);
      const auto acknowledged = SteadyClock::now();
      AwaitWithinAMinute([&] { return events.load() == i; });
      after_ack_us.push_back(std::max(0.0, Seconds(arrived.load() - acknowledged).count() * 1e6));
      after_send_us.push_back(Seconds(arrived.load() - sent).count() * 1e6);
    }
  }
  const auto percentile = [](std::vector<double>& samples, std::size_t percent) {
    std::ranges::sort(samples);
    return samples[samples.size() * percent / 100];
  };
  fmt::print(R"({{"p50_us": {}, "p99_us": {}, "from_send_p99_us": {}}})"
             "\n",
             percentile(after_ack_us, 50), percentile(after_ack_us, 99),
             percentile(after_send_us, 99));
}

// Sixteen writers, and `count` watches of all their keys on ten streams.
template <class System>
void MeasureFanOut(const System& system, const FeedBenchOptions& options) {
  constexpr std::size_t kStreams = 10;
  std::atomic<std::size_t> events{0};
  std::atomic<std::size_t> puts{0};
  WatchStreams streams;
  const std::vector<WatchedRange> ranges(options.count / kStreams, {"f/", "f0"});
  for (std::size_t i = 0; i < kStreams; ++i) {
    streams.Open(system, ConnectTo(options, i), ranges, [&](const std::string&) { ++events; });
  }
  const auto start = SteadyClock::now();
  OnThreads(16, [&](std::size_t writer) {
    const auto channel = ConnectTo(options, writer);
    while (SteadyClock::now() < start + Seconds(options.seconds)) {
      std::vector<std::string> keys(options.batch);
      for (std::string& key : keys) key = fmt::format("f/{}", ++puts);
      if (keys.size() == 1) {
        system.Put(channel, keys.front(), kFeedBenchValue);
      } else {
        system.PutAll(channel, keys, kFeedBenchValue);
      }
    }
  });
  AwaitWithinAMinute([&] { return events.load() == puts.load() * ranges.size() * kStreams; });
  fmt::print(R"({{"events": {}, "events_per_s": {}}})"
             "\n",
             events.load(),
             static_cast<double>(events.load()) / Seconds(SteadyClock::now() - start).count());
}

template <class System>
void HoldWatches(const System& system, const FeedBenchOptions& options) {
  std::vector<WatchedRange> ranges;
  for (std::size_t i = 0; i < options.count && options.mode == "idle"; ++i) {
    const std::string key = fmt::format("idle/{:011}", i);
    ranges.push_back({key, key + '\0'});
  }
  if (options.mode == "everything") ranges.emplace_back();
  WatchStreams streams;
  streams.Open(system, ConnectTo(options, 0), ranges, [](const std::string&) {});
  std::cout << R"({"watches": )" << ranges.size() << "}\n" << std::flush;
  std::cin.get();
}

// Grants `count` leases of 30 s, and renews each every 10 s.
void KeepLeasesAlive(const FeedBenchOptions& options) {
  constexpr std::size_t kClients = 50;
  constexpr std::size_t kBatch = 500;
  std::atomic<std::size_t> lost{0};
  std::atomic<std::size_t> renewed{0};
  const auto end = SteadyClock::now() + Seconds(options.seconds);
  OnThreads(kClients, [&](std::size_t client) {
    const auto stub = v1::Leases::NewStub(ConnectTo(options, client));
    std::list<std::pair<SteadyClock::time_point, v1::KeepAliveRequest>> batches;
    v1::GrantLeaseRequest grant;
    grant.mutable_ttl()->set_seconds(30);
    for (std::size_t granted = 0; SteadyClock::now() < end;) {
      const auto now = SteadyClock::now();
      const auto due =
          std::ranges::find_if(batches, [&](const auto& one) { return one.first <= now; });
      grpc::ClientContext context;
      if (due != batches.end()) {
        v1::KeepAliveResponse response;
        CHECK(stub->KeepAlive(&context, due->second, &response).ok());
        lost += static_cast<std::size_t>(std::ranges::count(response.ttl_ms(), 0U));
        renewed += static_cast<std::size_t>(response.ttl_ms_size());
        due->first = now + std::chrono::seconds(10);
      } else if (granted < options.count / kClients) {
        if (granted++ % kBatch == 0) batches.emplace_back().first = now + std::chrono::seconds(10);
        v1::GrantLeaseResponse response;
        CHECK(stub->Grant(&context, grant, &response).ok());
        batches.back().second.add_lease_ids(response.lease().lease_id());
      } else {
        std::this_thread::sleep_for(std::chrono::milliseconds(50));
      }
    }
  });
  fmt::print(R"({{"renewed": {}, "lost": {}}})"
             "\n",
             renewed.load(), lost.load());
}

template <class System>
void RunFeedBench(const System& system, const FeedBenchOptions& options) {
  if (options.mode == "latency") return MeasureEventLatency(system, options);
  if (options.mode == "fan-out") return MeasureFanOut(system, options);
  if (options.mode == "leases") return KeepLeasesAlive(options);
  HoldWatches(system, options);
}

}  // namespace
}  // namespace flotilla::bench

int main(int argc, char** argv) {
  using namespace flotilla::bench;
  FeedBenchOptions options;
  CLI::App app("Measures watches or leases.");
  app.add_option("MODE", options.mode)
      ->required()
      ->check(CLI::IsMember({"latency", "fan-out", "idle", "everything", "leases"}));
  app.add_option("--endpoints", options.endpoints)->required()->delimiter(',');
  app.add_flag("--etcd", options.etcd, "The endpoints are etcd's. Not with `leases`.");
  app.add_option("--keyspace", options.keyspace);
  app.add_option("--count", options.count, "Watches or leases.");
  app.add_option("--batch", options.batch, "Puts in each write of `fan-out`.")
      ->check(CLI::Range(1, 128));
  app.add_option("--seconds", options.seconds)->check(CLI::PositiveNumber);
  CLI11_PARSE(app, argc, argv);
  if (options.etcd) {
    RunFeedBench(EtcdFeeds(), options);
  } else {
    RunFeedBench(FlotillaFeeds{options.keyspace}, options);
  }
  return 0;
}
