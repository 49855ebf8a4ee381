flotilla_library(flotilla_base
  SOURCES
    check.cc
    crc32c.cc
    log_file.cc
    logger.cc
    long_work_pace.cc
    planted.cc
    random.cc
    real_clock.cc
    real_executor.cc
    session_token.cc
    stable_hash.cc
    status.cc
    task.cc
    timer_slack.cc
    units.cc
  DEPS
    absl::status absl::statusor absl::cord absl::any_invocable fmt::fmt spdlog::spdlog
    Threads::Threads PkgConfig::ISAL)

flotilla_library(flotilla_grpc_threads SOURCES grpc_threads.cc DEPS flotilla_grpc)
