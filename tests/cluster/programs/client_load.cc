#include "tests/cluster/programs/client_load.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_split.h>
#include <fmt/format.h>

#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <iostream>
#include <thread>
#include <vector>

namespace flotilla::client {
namespace {

std::string Variable(const char* name) {
  const char* const value = std::getenv(name);
  return value != nullptr ? value : "";
}

}  // namespace

bool ClientLoad::PauseAndContinue() const {
  if (int pause_ms = 0; absl::SimpleAtoi(Variable("LOAD_PAUSE_MS"), &pause_ms))
    std::this_thread::sleep_for(std::chrono::milliseconds(pause_ms));
  return !stopped();
}

std::string ClientLoad::wrong() const {
  std::lock_guard lock(mutex_);
  return wrong_;
}

std::string ClientLoad::Progress() const {
  std::lock_guard lock(mutex_);
  return fmt::format("begun {} ended {}", begun_,
                     in_flight_.empty() ? begun_ : *in_flight_.begin());
}

ClientLoad::InFlight::InFlight(ClientLoad& load) : load_(load) {
  std::lock_guard lock(load_.mutex_);
  number_ = load_.begun_++;
  load_.in_flight_.insert(number_);
}

ClientLoad::InFlight::~InFlight() {
  std::lock_guard lock(load_.mutex_);
  load_.in_flight_.erase(number_);
}

void ClientLoad::Wrong(const std::string& what) {
  std::lock_guard lock(mutex_);
  if (wrong_.empty()) wrong_ = what;
  stopped_ = true;
}

void ClientLoad::Note(const Status& status) {
  std::lock_guard lock(mutex_);
  fmt::print(stderr, "{}: {}\n", InfoOf(ReasonOf(status)).name, MessageOf(status));
}

int RunLoad(int argc, char** argv,
            const std::function<std::unique_ptr<ClientLoad>(Client*, int scale)>& make) {
  int scale = 1;
  const bool scaled = argc == 4 && absl::SimpleAtoi(argv[3], &scale) && scale > 0;
  if (argc != 3 && !scaled) return 2;
  ClientOptions options;
  options.endpoints = absl::StrSplit(argv[1], ',');
  options.keyspace = argv[2];
  options.timeout = std::chrono::seconds(30);
  if (const std::string directory = Variable("LOAD_TLS_DIR"); !directory.empty()) {
    auto tls = Tls::Open(TlsFiles::InDirectory(directory, Variable("LOAD_USER")));
    if (!tls.ok()) return 2;
    options.tls = *std::move(tls);
  }
  auto client = Client::Create(options);
  if (!client.ok()) return 2;
  const std::unique_ptr<ClientLoad> load = make(client->get(), scale);
  if (const Status open = load->Open(); !open.ok()) {
    fmt::print("not opened: {}\n", MessageOf(open));
    return 2;
  }
  std::thread input([&load] {
    for (std::string line; std::getline(std::cin, line);) {
      fmt::print("{} {}\n", load->Counts(), load->Progress());
      std::fflush(stdout);
    }
    load->Stop();
  });
  std::vector<std::thread> threads;
  Random random(SeedFromSystem());
  for (int i = 0; i < load->threads(); ++i) {
    threads.emplace_back([&load, i, mine = random.Fork()] { load->Work(i, mine); });
  }
  for (std::thread& thread : threads) thread.join();
  load->Close();
  const std::string wrong = load->wrong();
  if (!wrong.empty()) {
    fmt::print("wrong: {}\n", wrong);
    std::fflush(stdout);
  }
  input.join();
  return wrong.empty() ? 0 : 1;
}

}  // namespace flotilla::client
