// kvd: one node of a Flotilla cluster. As `kvd etcd` or `etcd`, it takes etcd's command line.

#include <absl/synchronization/mutex.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/process_exit.h"
#include "base/real_executor.h"
#include "server/announcer.h"
#include "server/config/config.h"
#include "server/config/etcd_command.h"
#include "server/etcd/api/identity.h"
#include "server/server.h"

extern char** environ;

namespace flotilla {
namespace {

constexpr char kVersion[] = "flotilla " FLOTILLA_VERSION;
constexpr int kExitFailed = 1;
constexpr int kExitUsage = 2;
constexpr Duration kRemovalPollPeriod = std::chrono::seconds(1);
constexpr Duration kFlushTimeMax = std::chrono::seconds(20);
// Covers the final message of ExitWithError().
constexpr Duration kExitTimeMax = std::chrono::seconds(5);

std::map<std::string, std::string> VariablesWithPrefix(std::string_view prefix) {
  std::map<std::string, std::string> variables;
  for (char** one = environ; *one != nullptr; ++one) {
    const std::string text(*one);
    const std::size_t equals = text.find('=');
    if (text.starts_with(prefix) && equals != std::string::npos) {
      variables[text.substr(0, equals)] = text.substr(equals + 1);
    }
  }
  return variables;
}

bool IsNamedEtcd(int argc, char** argv) {
  return argc > 0 && std::filesystem::path(argv[0]).filename() == "etcd";
}

bool RunsAsEtcd(int argc, char** argv) {
  return IsNamedEtcd(argc, argv) || (argc > 1 && std::string_view(argv[1]) == "etcd");
}

ConfigResult LoadCommandLine(int argc, char** argv) {
  std::map<std::string, std::string> variables = VariablesWithPrefix("FLOTILLA_");
  const bool subcommand = RunsAsEtcd(argc, argv) && !IsNamedEtcd(argc, argv);
  const std::vector<std::string> arguments(argv + std::min(argc, subcommand ? 2 : 1), argv + argc);
  if (!RunsAsEtcd(argc, argv)) return LoadConfig(arguments, variables, kVersion);
  variables.merge(VariablesWithPrefix("ETCD_"));
  return LoadEtcdConfig(arguments, variables, kVersion, etcd::kServerVersion);
}

[[noreturn]] void ExitWithError(const Status& status) {
  ExitWithMessage(kExitFailed, "error: " + std::string(MessageOf(status)) + "\n");
}

// Stopping flushes the state machines, and so waits for the disk. The WAL makes that optional.
void StopWithinLimit(Server& server, Duration grace) {
  RealExecutor executor(1);
  const std::unique_ptr<Strand> watchdog = executor.NewStrand("stop");
  watchdog->After(grace + kFlushTimeMax, [] {
    ExitWithError(Error(Reason::kInternal,
                        "the node did not stop in time and exits without flushing: check its "
                        "disks. The next start recovers from the write-ahead log"));
  });
  server.Stop();
  executor.Stop();
}

// Returns the signal, or -1 if none has arrived in time. Without a timeout it waits indefinitely.
int WaitForSignal(const sigset_t& signals, std::optional<Duration> timeout) {
  if (!timeout) return sigwaitinfo(&signals, nullptr);
  const auto seconds = std::chrono::floor<std::chrono::seconds>(*timeout);
  const timespec limit{.tv_sec = seconds.count(),
                       .tv_nsec = std::chrono::nanoseconds(*timeout - seconds).count()};
  return sigtimedwait(&signals, nullptr, &limit);
}

int Run(const Config& config, bool exits_when_removed) {
  // Debian's abseil has every mutex of gRPC's watched for the order in which it is locked.
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
  sigset_t signals;
  sigemptyset(&signals);
  for (const int signal : {SIGTERM, SIGINT, SIGHUP}) sigaddset(&signals, signal);
  // Before any thread starts, so that all of them leave the signals to this one.
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  std::signal(SIGPIPE, SIG_IGN);
  const char* const notify_socket = std::getenv("NOTIFY_SOCKET");
  Announcer announcer(config, notify_socket == nullptr ? "" : notify_socket);
  announcer.Recovering();
  auto server = Server::Start(config, kVersion, [](const Status& status) {
    // The disk cannot be trusted any more: what was acknowledged is on other disks, and this
    // process must not say another word.
    ExitWithError(status);
  });
  if (!server.ok()) ExitWithError(server.status());
  for (int signal = 0; signal != SIGTERM && signal != SIGINT;) {
    const Server::Phase phase = (*server)->phase();
    std::optional<Duration> timeout = announcer.Poll(phase);
    if (exits_when_removed) timeout = timeout.value_or(kRemovalPollPeriod);
    signal = WaitForSignal(signals, timeout);
    if (exits_when_removed && phase == Server::Phase::kRemoved) break;
    // What logrotate sends; without a log file nothing happens.
    if (signal == SIGHUP) (*server)->ReopenLog();
  }
  announcer.Stopping(config.shutdown_grace + kFlushTimeMax + kExitTimeMax);
  StopWithinLimit(**server, config.shutdown_grace);
  return 0;
}

}  // namespace
}  // namespace flotilla

int main(int argc, char** argv) {
  using flotilla::ConfigResult;
  const ConfigResult loaded = flotilla::LoadCommandLine(argc, argv);
  for (const std::string& mistake : loaded.mistakes) {
    std::fprintf(stderr, "error: %s\n", mistake.c_str());
  }
  if (!loaded.mistakes.empty()) return flotilla::kExitUsage;
  std::fputs(loaded.text.c_str(), stdout);
  if (loaded.action == ConfigResult::Action::kRun) {
    return flotilla::Run(loaded.config, /*exits_when_removed=*/flotilla::RunsAsEtcd(argc, argv));
  }
  std::vector<std::string> warnings = loaded.config.diagnostics.warnings;
  if (loaded.action != ConfigResult::Action::kExit) {
    if (const auto memory = flotilla::Server::MemoryWarning(loaded.config)) {
      warnings.push_back(*memory);
    }
  }
  for (const std::string& warning : warnings) {
    std::fprintf(stderr, "warning: %s\n", warning.c_str());
  }
  return 0;
}
