# The load generator behind `./dev bench`.

# kvd needs only etcd's messages. The benchmarks add the stubs.
set(etcd_stubs ${CMAKE_CURRENT_BINARY_DIR}/etcd/server.grpc.pb)
add_custom_command(
  OUTPUT ${etcd_stubs}.cc ${etcd_stubs}.h
  COMMAND protobuf::protoc --grpc_out=${CMAKE_CURRENT_BINARY_DIR}
          --plugin=protoc-gen-grpc=$<TARGET_FILE:gRPC::grpc_cpp_plugin>
          -I ${PROJECT_SOURCE_DIR}/proto ${PROJECT_SOURCE_DIR}/proto/etcd/server.proto
  DEPENDS ${PROJECT_SOURCE_DIR}/proto/etcd/server.proto
  VERBATIM)
flotilla_generated_library(flotilla_bench_etcd SOURCES ${etcd_stubs}.cc DEPS flotilla_etcd_proto)
target_include_directories(flotilla_bench_etcd SYSTEM INTERFACE ${CMAKE_CURRENT_BINARY_DIR})

flotilla_library(flotilla_bench_lib
  SOURCES cpu.cc etcd_system.cc flotilla_system.cc load.cc picture.cc report.cc stream_system.cc
          system.cc workload.cc
  DEPS flotilla_client flotilla_base flotilla_bench_etcd)
flotilla_binary(flotilla_bench SOURCES main.cc
  DEPS flotilla_bench_lib flotilla_allocator CLI11::CLI11)

flotilla_binary(flotilla_echo SOURCES echo.cc DEPS flotilla_client flotilla_allocator)
set_target_properties(flotilla_echo PROPERTIES FLOTILLA_ARCHIVES ON)

flotilla_binary(flotilla_timeline SOURCES timeline.cc
  DEPS flotilla_bench_lib flotilla_allocator CLI11::CLI11)

flotilla_binary(flotilla_contention SOURCES contention.cc
  DEPS flotilla_bench_lib flotilla_allocator CLI11::CLI11)

flotilla_binary(flotilla_feed_bench SOURCES feed_bench.cc
  DEPS flotilla_client flotilla_base flotilla_bench_etcd flotilla_allocator CLI11::CLI11)

flotilla_test(bench_test SOURCES bench_test.cc DEPS flotilla_bench_lib)

flotilla_script_test(compare_bench_test compare_test.py PROCESSES)
flotilla_script_test(shards_bench_test shards_test.py)
flotilla_script_test(suite_bench_test suite_test.py)
