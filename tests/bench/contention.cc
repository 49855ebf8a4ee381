// What transactions cost those who are in their way. contention.py starts the servers, and holds
// what this prints, one JSON object, against what was asked.
//
//   flotilla_contention --flotilla HOST:PORT,... --part scan --keys 1000000 --seconds 15
//   flotilla_contention --flotilla HOST:PORT,... --part hot --keys 10000 --seconds 10
//
// scan: puts of all outstanding, alone and while a read-only transaction scans all keys, again and
//   again. Puts alone make anything between 30,000 and 60,000 a second here from one moment to the
//   next, as the servers' tables are compacted. So both have their turn every second, each of them
//   as often as the other the first of a pair. With --streamed, a KV.Scan of a snapshot reads them.
// hot: pessimistic transactions that read a key for update and write it: any key as often as the
//   others, and by Zipf's law with exponent 0.99, as YCSB does; how long the slowest waited, and
//   how often one was run.
//
// The two loads of a part take turns, so that what the machine does besides meets both.
#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <cmath>
#include <condition_variable>
#include <cstdio>
#include <memory>
#include <mutex>
#include <thread>
#include <vector>

#include "base/random.h"
#include "base/real_executor.h"
#include "client/client.h"
#include "client/grpc_connector.h"
#include "flotilla/v1/kv.grpc.pb.h"
#include "tests/bench/load.h"
#include "tests/bench/system.h"
#include "tests/bench/workload.h"
#include "tests/cli11.h"

namespace flotilla::bench {
namespace {

constexpr Duration kPatience = std::chrono::seconds(60);
constexpr std::chrono::minutes kScanTime{10};
constexpr Duration kTurn = std::chrono::milliseconds(700);  // of puts, and as long to begin

struct Flags {
  std::vector<std::string> flotilla;
  std::string part = "scan";
  std::uint32_t keys = 1'000'000;
  std::uint32_t outstanding = 256;
  std::uint32_t page_rows = client::ScanOptions().page_size;
  bool streamed = false;
  double seconds = 15;
  int rounds = 3;

  Duration time() const {
    return std::chrono::duration_cast<Duration>(std::chrono::duration<double>(seconds));
  }
};

double Median(std::vector<double> values) {
  std::sort(values.begin(), values.end());
  return values[values.size() / 2];
}

// Reads everything, as of one moment each time, from Resume() until Pause(), again and again.
class Scans {
 public:
  Scans(client::Client* client, std::uint32_t page_rows) : client_(client), page_rows_(page_rows) {}
  ~Scans() { Pause(); }

  void Resume() {
    stop_ = false;
    reads_ = true;
    if (txn_ == nullptr) {
      Begin();
    } else {
      Page();
    }
  }
  // Returns once the last page has come.
  void Pause() {
    stop_ = true;
    std::unique_lock lock(mutex_);
    ended_.wait(lock, [this] { return !reads_; });
  }

  std::uint64_t rows() const { return rows_; }
  std::uint64_t whole() const { return whole_; }
  std::uint64_t failed() const { return failed_; }

 private:
  void Begin() {
    txn_ = client_->Begin({.read_only = true, .timeout = kScanTime});
    token_.clear();
    Page();
  }
  void Page() {
    txn_->ScanPageAsync({.page_size = page_rows_}, token_, {.timeout = kPatience},
                        [this](const StatusOr<client::ScanPage>& page) { Read(page); });
  }
  void Read(const StatusOr<client::ScanPage>& page) {
    if (page.ok()) rows_ += page->rows.size();
    if (page.ok()) token_ = page->continuation_token;
    const bool over = !page.ok() || token_.empty();
    if (over) ++(page.ok() ? whole_ : failed_);
    if (stop_ || !page.ok()) {
      std::lock_guard lock(mutex_);
      if (over) txn_ = nullptr;
      reads_ = false;
      ended_.notify_all();
    } else if (over) {
      Begin();
    } else {
      Page();
    }
  }

  client::Client* const client_;
  const std::uint32_t page_rows_;
  std::unique_ptr<client::Transaction> txn_;
  std::string token_;  // of the next page
  std::atomic<std::uint64_t> rows_{0};
  std::atomic<std::uint64_t> whole_{0};
  std::atomic<std::uint64_t> failed_{0};
  std::atomic<bool> stop_{false};
  std::mutex mutex_;
  std::condition_variable ended_;
  bool reads_ = false;  // guarded by mutex_
};

// The same by KV.Scan: a stream that is cancelled at each pause, and resumed by its token.
class StreamedScans {
 public:
  StreamedScans(const std::string& address, std::uint32_t page_rows)
      : stub_(v1::KV::NewStub(client::NewChannel(address))) {
    request_.set_page_size(page_rows);
  }

  void Resume() {
    reader_ = std::jthread([this](const std::stop_token& stop) {
      while (!stop.stop_requested() && failed_ == 0) Read(stop);
    });
  }
  void Pause() { reader_ = {}; }

  std::uint64_t rows() const { return rows_; }
  std::uint64_t whole() const { return whole_; }
  std::uint64_t failed() const { return failed_; }

 private:
  // As of the newest write.
  void Begin() {
    grpc::ClientContext context;
    v1::GetRequest get;
    get.set_key(KeyOf(0));
    v1::GetResponse got;
    if (!stub_->Get(&context, get, &got).ok()) ++failed_;
    request_.set_consistency(v1::CONSISTENCY_SNAPSHOT);
    request_.set_read_timestamp(got.header().timestamp());
  }
  void Read(const std::stop_token& stop) {
    if (request_.continuation_token().empty()) Begin();
    grpc::ClientContext context;
    context.set_deadline(std::chrono::system_clock::now() + kScanTime);
    const std::stop_callback cancel(stop, [&context] { context.TryCancel(); });
    const auto stream = stub_->Scan(&context, request_);
    for (v1::ScanResponse page; stream->Read(&page);) {
      rows_ += page.rows().size();
      request_.set_continuation_token(page.continuation_token());
      if (page.continuation_token().empty()) ++whole_;
    }
    if (!stream->Finish().ok() && !stop.stop_requested()) ++failed_;
  }

  const std::unique_ptr<v1::KV::Stub> stub_;
  v1::ScanRequest request_;
  std::atomic<std::uint64_t> rows_{0};
  std::atomic<std::uint64_t> whole_{0};
  std::atomic<std::uint64_t> failed_{0};
  std::jthread reader_;  // last: it uses the others
};

Status RunScan(const Flags& flags, auto&& scans, Executor& executor, const Clock& clock) {
  ASSIGN_OR_RETURN(const auto system, OpenFlotillaBatch(flags.flotilla, ""));
  RETURN_IF_ERROR(Preload(*system, flags.keys, executor, clock));
  LoadOptions puts{.op = "put",
                   .outstanding = flags.outstanding,
                   .keys = flags.keys,
                   .duration = kTurn,
                   .server_pids = {}};
  double done[2] = {};  // puts a second, alone and beside scans: sums
  const auto turns = static_cast<std::uint64_t>(flags.rounds * flags.time() / kTurn) + 1;
  for (std::uint64_t turn = 0; turn < 2 * turns; ++turn) {
    const bool beside = turn % 4 == 1 || turn % 4 == 2;
    if (beside) scans.Resume();
    ++puts.seed;
    ASSIGN_OR_RETURN(const Row row, RunLoad(*system, puts, executor, clock));
    done[beside] += row.ops_per_s;
    if (beside) scans.Pause();
    if (scans.failed() > 0) return Error(Reason::kInternal, "a scan has failed");
  }
  const auto count = static_cast<double>(turns);
  const std::chrono::duration<double> seconds = turns * (puts.warm_up + kTurn);
  fmt::print(
      "{{\"puts_alone\":{:.0f},\"puts_beside_scans\":{:.0f},\"rows_per_s\":{:.0f},\"scans\":{}}}\n",
      done[false] / count, done[true] / count, static_cast<double>(scans.rows()) / seconds.count(),
      scans.whole());
  return absl::OkStatus();
}

// Transactions that lock a key, read it and write it: so many at a time.
class Payments {
 public:
  Payments(const Flags& flags, client::Client* client, const Clock* clock, const Zipf* zipf)
      : client_(client), clock_(clock), zipf_(zipf), keys_(flags.keys) {
    open_ = flags.outstanding;
    for (std::uint32_t i = 0; i < flags.outstanding; ++i) Next(Random(i + 1));
  }
  // Waits for those that are under way.
  void Stop() {
    stop_ = true;
    std::unique_lock lock(mutex_);
    ended_.wait(lock, [this] { return open_ == 0; });
  }

  std::uint64_t done() const { return done_; }
  std::uint64_t failed() const { return failed_; }
  Duration longest() const { return longest_; }
  std::uint32_t most_attempts() const { return most_attempts_; }

 private:
  void Next(Random random) {
    if (stop_) return End();
    const std::uint32_t number =
        zipf_ == nullptr ? static_cast<std::uint32_t>(random.Below(keys_)) : zipf_->Draw(random);
    const auto attempts = std::make_shared<std::uint32_t>(0);
    const MonoTime began = clock_->Now();
    client_->TransactAsync(
        {.transaction = {.locking = client::Locking::kPessimistic}, .timeout = kPatience},
        [number, attempts](client::Transaction& txn, UniqueFunction<void(Status)> done) {
          ++*attempts;
          txn.GetAsync(KeyOf(number), {.lock = client::TxnLock()},
                       [&txn, number, done = std::move(done)](const auto& got) mutable {
                         done(got.ok() ? txn.Put(KeyOf(number), ValueOf(number)) : got.status());
                       });
        },
        [this, random, attempts, began](const StatusOr<Timestamp>& end) {
          Note(end.ok(), clock_->Now() - began, *attempts);
          if (end.ok()) return Next(random);
          End();  // the others go on; a failing cluster is not hammered
        });
  }

  void Note(bool ok, Duration waited, std::uint32_t attempts) {
    std::lock_guard lock(mutex_);
    ++(ok ? done_ : failed_);
    longest_ = std::max(longest_, waited);
    most_attempts_ = std::max(most_attempts_, attempts);
  }
  void End() {
    std::lock_guard lock(mutex_);
    if (--open_ == 0) ended_.notify_all();
  }

  client::Client* const client_;
  const Clock* const clock_;
  const Zipf* const zipf_;  // null: all alike
  const std::uint32_t keys_;
  std::atomic<bool> stop_{false};
  std::atomic<std::uint64_t> done_{0};
  std::atomic<std::uint64_t> failed_{0};
  std::mutex mutex_;
  std::condition_variable ended_;
  std::uint32_t open_ = 0;  // guarded by mutex_
  // Guarded by mutex_ until Stop() has returned.
  Duration longest_{0};
  std::uint32_t most_attempts_ = 0;
};

Status RunHot(const Flags& flags, client::Client* client, Executor& executor, const Clock& clock) {
  const Zipf zipf(flags.keys);
  std::vector<double> rates[2];
  Duration longest{0};
  std::uint32_t most_attempts = 0;
  for (int round = 0; round < flags.rounds; ++round) {
    for (const bool hot : {false, true}) {
      Payments payments(flags, client, &clock, hot ? &zipf : nullptr);
      const MonoTime began = clock.Now();
      Pass(executor, flags.time());
      const std::chrono::duration<double> elapsed = clock.Now() - began;
      rates[hot].push_back(static_cast<double>(payments.done()) / elapsed.count());
      payments.Stop();
      if (payments.failed() > 0) {
        return Error(Reason::kInternal,
                     fmt::format("{} transactions were not committed within {} s",
                                 payments.failed(), kPatience / std::chrono::seconds(1)));
      }
      if (!hot) continue;
      longest = std::max(longest, payments.longest());
      most_attempts = std::max(most_attempts, payments.most_attempts());
    }
  }
  fmt::print("{{\"uncontended\":{:.0f},\"hot\":{:.0f},\"longest_ms\":{},\"most_attempts\":{}}}\n",
             Median(rates[0]), Median(rates[1]), longest / std::chrono::milliseconds(1),
             most_attempts);
  return absl::OkStatus();
}

Status Run(const Flags& flags) {
  RealClock clock;
  RealExecutor executor(1);
  ASSIGN_OR_RETURN(const auto client, client::Client::Create({.endpoints = flags.flotilla}));
  if (flags.part == "hot") return RunHot(flags, client.get(), executor, clock);
  if (!flags.streamed) return RunScan(flags, Scans(client.get(), flags.page_rows), executor, clock);
  return RunScan(flags, StreamedScans(flags.flotilla.front(), flags.page_rows), executor, clock);
}

}  // namespace
}  // namespace flotilla::bench

int main(int argc, char** argv) {
  using namespace flotilla;
  CLI::App app("What transactions cost those who are in their way");
  bench::Flags flags;
  app.add_option("--flotilla", flags.flotilla, "addresses")->delimiter(',')->required();
  app.add_option("--part", flags.part, "scan or hot")->check(CLI::IsMember({"scan", "hot"}));
  app.add_option("--keys", flags.keys, "that there are")->check(CLI::PositiveNumber);
  app.add_option("--outstanding", flags.outstanding, "puts, or transactions, at a time")
      ->check(CLI::PositiveNumber);
  app.add_option("--page-rows", flags.page_rows, "of the scans")->check(CLI::Range(1, 10'000));
  app.add_flag("--streamed", flags.streamed, "scans by KV.Scan, not in a transaction");
  app.add_option("--seconds", flags.seconds, "of each load")->check(CLI::PositiveNumber);
  app.add_option("--rounds", flags.rounds, "of both loads")->check(CLI::PositiveNumber);
  CLI11_PARSE(app, argc, argv);
  const Status status = bench::Run(flags);
  if (status.ok()) return 0;
  fmt::print(stderr, "error: {}\n", MessageOf(status));
  return 1;
}
