// A logger whose lines begin with the simulated time and its name, which is a node's address.
#pragma once

#include <spdlog/pattern_formatter.h>

#include <iterator>
#include <memory>

#include "base/logger.h"
#include "tests/sim/world/event_loop.h"

namespace flotilla::sim {

class SimTimeFlag final : public spdlog::custom_flag_formatter {
 public:
  explicit SimTimeFlag(const EventLoop* loop) : loop_(loop) {}

  void format(const spdlog::details::log_msg& /*message*/, const std::tm& /*time*/,
              spdlog::memory_buf_t& out) override {
    fmt::format_to(std::back_inserter(out), "{:.3f}", InSeconds(loop_->now().time_since_epoch()));
  }
  std::unique_ptr<custom_flag_formatter> clone() const override {
    return std::make_unique<SimTimeFlag>(loop_);
  }

 private:
  const EventLoop* const loop_;
};

// `loop` outlives the logger's last use.
inline std::shared_ptr<spdlog::logger> MakeSimLogger(const EventLoop* loop) {
  const std::shared_ptr<spdlog::logger> logger =
      MakeLogger("sim", LogFormat::kText, spdlog::level::debug);
  auto formatter = std::make_unique<spdlog::pattern_formatter>();
  formatter->add_flag<SimTimeFlag>('*', loop).set_pattern("%* %n %-5l %v");
  logger->set_formatter(std::move(formatter));
  return logger;
}

}  // namespace flotilla::sim
