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

flotilla_binary(flotilla_timeline SOURCES timeline.cc
  DEPS flotilla_bench_lib flotilla_allocator CLI11::CLI11)

flotilla_binary(flotilla_contention SOURCES contention.cc
  DEPS flotilla_bench_lib flotilla_allocator CLI11::CLI11)

flotilla_binary(flotilla_feed_bench SOURCES feed_bench.cc
  DEPS flotilla_client flotilla_base flotilla_bench_etcd flotilla_allocator CLI11::CLI11)

flotilla_test(bench_test SOURCES bench_test.cc DEPS flotilla_bench_lib)

add_test(NAME compare_bench_test
         COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/compare.py
                 ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} --rounds 1
                 --apis batch --ops put --outstanding 16 --seconds 0.5 --warm-up 0 --keys 2000)
set_tests_properties(compare_bench_test PROPERTIES LABELS cluster TIMEOUT 120 RUN_SERIAL ON
                     PASS_REGULAR_EXPRESSION "put \\| batch \\| 16 \\| [0-9]")

add_test(NAME shards_bench_test
         COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/shards_test.py)
set_tests_properties(shards_bench_test PROPERTIES LABELS unit TIMEOUT 60)

add_test(NAME suite_bench_test
         COMMAND ${FLOTILLA_DEBIAN_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/suite_test.py)
set_tests_properties(suite_bench_test PROPERTIES LABELS unit TIMEOUT 60)
