# Generated code: messages and services of flotilla.v1, flotilla.internal and google.rpc.

function(flotilla_generate out_sources)
  set(generated "")
  foreach(source IN LISTS ARGN)
    string(REGEX REPLACE "\\.proto$" "" stem ${source})
    set(outputs ${CMAKE_CURRENT_BINARY_DIR}/${stem}.pb.cc ${CMAKE_CURRENT_BINARY_DIR}/${stem}.pb.h
                ${CMAKE_CURRENT_BINARY_DIR}/${stem}.grpc.pb.cc ${CMAKE_CURRENT_BINARY_DIR}/${stem}.grpc.pb.h)
    add_custom_command(
      OUTPUT ${outputs}
      COMMAND protobuf::protoc --cpp_out=${CMAKE_CURRENT_BINARY_DIR}
              --grpc_out=${CMAKE_CURRENT_BINARY_DIR}
              --plugin=protoc-gen-grpc=${GRPC_CPP_PLUGIN}
              -I ${CMAKE_CURRENT_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR}/${source}
      DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${source}
      VERBATIM)
    list(APPEND generated ${CMAKE_CURRENT_BINARY_DIR}/${stem}.pb.cc
         ${CMAKE_CURRENT_BINARY_DIR}/${stem}.grpc.pb.cc)
  endforeach()
  set(${out_sources} ${generated} PARENT_SCOPE)
endfunction()

find_program(GRPC_CPP_PLUGIN grpc_cpp_plugin REQUIRED)

flotilla_generate(sources
  google/rpc/status.proto
  google/rpc/error_details.proto
  flotilla/v1/directory.proto
  flotilla/v1/kv.proto
  flotilla/v1/transactions.proto
  flotilla/v1/cluster.proto
  flotilla/internal/node.proto
  flotilla/internal/peer.proto)

# Not held to our warnings: the generator writes it.
add_library(flotilla_proto STATIC ${sources})
target_include_directories(flotilla_proto SYSTEM PUBLIC ${CMAKE_CURRENT_BINARY_DIR})
target_link_libraries(flotilla_proto PUBLIC flotilla_grpc PRIVATE flotilla_flags spdlog::spdlog)
target_compile_options(flotilla_proto PRIVATE -w)
if(FLOTILLA_SANITIZE AND NOT CMAKE_BUILD_TYPE STREQUAL "Debug")
  # Optimizing all of it with their checks would take minutes.
  target_compile_options(flotilla_proto PRIVATE -O0 -fno-sanitize=undefined)
else()
  flotilla_use_precompiled(flotilla_proto product)
endif()
