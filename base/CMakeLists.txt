# The part that the client library needs. It links neither spdlog nor ISA-L.
set(client_sources
  address.cc backoff.cc check.cc format_instances.cc long_work_pace.cc planted.cc process_exit.cc
  random.cc real_clock.cc real_executor.cc session_token.cc stable_hash.cc status.cc text_input.cc
  thread_pool.cc)
flotilla_client_library(flotilla_core
  SOURCES ${client_sources}
  DEPS
    absl::status absl::statusor absl::cord absl::any_invocable absl::strings absl::time fmt::fmt
    Threads::Threads)
target_include_directories(flotilla_core SYSTEM PRIVATE ${FLOTILLA_XXHASH_INCLUDE_DIR})

flotilla_client_library(flotilla_grpc_threads SOURCES grpc_threads.cc DEPS flotilla_grpc)

set(tls_sources certificates.cc openssl_handles.cc tls.cc)
flotilla_client_library(flotilla_tls
  SOURCES ${tls_sources}
  DEPS flotilla_core flotilla_grpc OpenSSL::Crypto)

if(FLOTILLA_PROGRAMS)
  flotilla_sources(sources EXCEPT ${client_sources} ${tls_sources} grpc_threads.cc)
  flotilla_library(flotilla_base
    SOURCES ${sources}
    DEPS flotilla_core spdlog::spdlog PkgConfig::ISAL)
endif()
