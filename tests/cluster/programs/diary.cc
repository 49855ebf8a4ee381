// diary ENDPOINTS KEYSPACE (client_load.h): writes one key after another, remembers when each was
// acknowledged, and looks for all of them in the end. Earlier runs have written the same keys, with
// other values.
//
// Last it prints a line for each acknowledged write: "write MS US KEPT": when on the machine's
// monotonic clock, after how long, and whether it is still there (1 or 0).
#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <string>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "tests/cluster/programs/client_load.h"

namespace flotilla::client {
namespace {

constexpr int kWriters = 4;
constexpr std::size_t kReadTogether = 500;
constexpr int kReadsMax = 20;

class Diary final : public ClientLoad {
 public:
  explicit Diary(Client* client) : client_(client), notes_(kWriters) {}

  int threads() const override { return kWriters; }

  void Work(int thread, Random) override {
    for (std::uint64_t number = 0; !stopped(); ++number) {
      const std::string key = fmt::format("{}/{:09}", thread, number);
      const MonoTime begun = clock_.Now();
      const Status status = client_->Put(key, value_).status();
      const MonoTime ended = clock_.Now();
      if (!status.ok()) {
        ++failed_;
        continue;
      }
      ++acknowledged_;
      notes_[static_cast<std::size_t>(thread)].push_back(
          {.key = key, .at = ended, .took = ended - begun});
    }
  }

  void Close() override {
    for (std::vector<Note>& notes : notes_) {
      for (std::size_t first = 0; first < notes.size(); first += kReadTogether) {
        LookFor(notes, first, std::min(notes.size(), first + kReadTogether));
      }
    }
  }

  std::string Counts() const override {
    return fmt::format("committed {} failed {} checked 0", acknowledged_.load(), failed_.load());
  }

 private:
  struct Note {
    std::string key;
    MonoTime at;
    Duration took;
  };

  void LookFor(const std::vector<Note>& notes, std::size_t first, std::size_t end) {
    std::vector<std::string> keys;
    for (std::size_t i = first; i < end; ++i) keys.push_back(notes[i].key);
    StatusOr<std::vector<GetResult>> found = client_->BatchGet(keys);
    for (int read = 1; !found.ok() && read < kReadsMax; ++read) found = client_->BatchGet(keys);
    if (!found.ok()) return Wrong(fmt::format("nobody can say: {}", MessageOf(found.status())));
    for (std::size_t i = first; i < end; ++i) {
      const GetResult& one = (*found)[i - first];
      const auto ms =
          std::chrono::duration_cast<std::chrono::milliseconds>(notes[i].at.time_since_epoch());
      const auto us = std::chrono::duration_cast<std::chrono::microseconds>(notes[i].took);
      fmt::print("write {} {} {}\n", ms.count(), us.count(),
                 one.found && one.value == value_ ? 1 : 0);
    }
  }

  Client* const client_;
  const RealClock clock_;
  const std::string value_ = std::to_string(clock_.Now().time_since_epoch().count());
  std::vector<std::vector<Note>> notes_;  // by thread
  std::atomic<std::uint64_t> acknowledged_{0};
  std::atomic<std::uint64_t> failed_{0};
};

}  // namespace
}  // namespace flotilla::client

int main(int argc, char** argv) {
  using namespace flotilla::client;
  return RunLoad(argc, argv, [](Client* client, int) { return std::make_unique<Diary>(client); });
}
