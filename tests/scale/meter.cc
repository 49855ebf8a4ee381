#include "tests/scale/meter.h"

#include <unistd.h>

#include <algorithm>
#include <ctime>
#include <fstream>

#include "raft/transport/codec.h"

namespace flotilla::sim {

Duration ThreadCpuTime() {
  timespec time{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return std::chrono::seconds(time.tv_sec) + std::chrono::nanoseconds(time.tv_nsec);
}

std::uint64_t ResidentBytes() {
  std::uint64_t mapped_pages = 0;
  std::uint64_t resident_pages = 0;
  std::ifstream("/proc/self/statm") >> mapped_pages >> resident_pages;
  return resident_pages * static_cast<std::uint64_t>(sysconf(_SC_PAGESIZE));
}

Meter::Meter(EventLoop* loop, SimNetwork* network) : loop_(loop), network_(network) {
  loop_->SetMeter([this](ProcessId process, std::string_view strand) {
    const Duration now = ThreadCpuTime();
    const Duration used = now - std::exchange(cpu_read_, now);
    Usage& usage = cpu_[process];
    usage.cpu += used;
    if (strand == "control") usage.longest_event = std::max(usage.longest_event, used);
    if (strand == "planner") ++usage.plans;
  });
  network_->SetObserver([this](const raft::PeerMessage& message, std::uint64_t) {
    Usage& usage = traffic_[message.from];
    ++usage.messages;
    usage.bytes += raft::WireBytes(message);
  });
}

Meter::~Meter() {
  loop_->SetMeter(nullptr);
  network_->SetObserver(nullptr);
}

void Meter::RunFor(Duration time) {
  cpu_read_ = ThreadCpuTime();
  loop_->RunFor(time);
}

Usage Meter::Of(ProcessId process, NodeId node) const {
  Usage usage;
  if (const auto found = cpu_.find(process); found != cpu_.end()) usage = found->second;
  if (const auto found = traffic_.find(node); found != traffic_.end()) {
    usage.messages = found->second.messages;
    usage.bytes = found->second.bytes;
  }
  return usage;
}

}  // namespace flotilla::sim
