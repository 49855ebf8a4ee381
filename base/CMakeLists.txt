flotilla_sources(sources EXCEPT grpc_threads.cc)
flotilla_library(flotilla_base
  SOURCES ${sources}
  DEPS
    absl::status absl::statusor absl::cord absl::any_invocable fmt::fmt spdlog::spdlog
    absl::strings absl::time Threads::Threads PkgConfig::ISAL)

flotilla_library(flotilla_grpc_threads SOURCES grpc_threads.cc DEPS flotilla_grpc)
