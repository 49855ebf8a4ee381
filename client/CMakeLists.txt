flotilla_sources(sources FOLDERS internal/*)
flotilla_client_library(flotilla_client
  SOURCES ${sources}
  BATCHES internal
  DEPS flotilla_core flotilla_api flotilla_grpc_threads flotilla_tls)
add_library(flotilla::client ALIAS flotilla_client)
set_target_properties(flotilla_client PROPERTIES EXPORT_NAME client)

set(generated ${PROJECT_BINARY_DIR}/proto)
target_include_directories(flotilla_client SYSTEM PRIVATE ${generated})
if(FLOTILLA_PROGRAMS)
  target_include_directories(flotilla_client SYSTEM INTERFACE $<BUILD_INTERFACE:${generated}>)
  target_include_directories(flotilla_client INTERFACE $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}>)
else()
  # As system headers, ours are not held to the enclosing project's warnings.
  target_include_directories(flotilla_client SYSTEM INTERFACE
    "$<BUILD_INTERFACE:${PROJECT_SOURCE_DIR};${PROJECT_BINARY_DIR}/include>")
endif()
target_include_directories(flotilla_client INTERFACE
  "$<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}/flotilla>"
  "$<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>")

if(FLOTILLA_TESTS)
  flotilla_binary(flotilla_example SOURCES examples/example.cc DEPS flotilla_client)
  flotilla_binary(flotilla_readme_example SOURCES examples/readme.cc DEPS flotilla_client)
  flotilla_binary(flotilla_transactions_example SOURCES examples/transactions.cc
    DEPS flotilla_client)
endif()
