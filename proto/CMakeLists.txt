# Generated code. flotilla_api is the part that the client library links; flotilla_proto adds the
# protocols between nodes and the server's google.rpc.ErrorInfo.

# Generates the messages of MESSAGES and SERVICES, and the stubs of SERVICES.
function(flotilla_generate out_sources)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "MESSAGES;SERVICES")
  set(generated "")
  foreach(source IN LISTS arg_MESSAGES arg_SERVICES)
    string(REGEX REPLACE "\\.proto$" "" stem ${CMAKE_CURRENT_BINARY_DIR}/${source})
    set(outputs ${stem}.pb.cc ${stem}.pb.h)
    set(stubs "")
    if(source IN_LIST arg_SERVICES)
      list(APPEND outputs ${stem}.grpc.pb.cc ${stem}.grpc.pb.h)
      set(stubs --grpc_out=${CMAKE_CURRENT_BINARY_DIR}
                --plugin=protoc-gen-grpc=$<TARGET_FILE:gRPC::grpc_cpp_plugin>)
    endif()
    add_custom_command(
      OUTPUT ${outputs}
      COMMAND protobuf::protoc --cpp_out=${CMAKE_CURRENT_BINARY_DIR} ${stubs}
              -I ${CMAKE_CURRENT_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR}/${source}
      DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${source}
      VERBATIM)
    list(APPEND generated ${outputs})
  endforeach()
  set(${out_sources} ${generated} PARENT_SCOPE)
endfunction()

# Generated code is not held to our warnings.
function(flotilla_generated_library name)
  flotilla_client_library(${name} ${ARGN})
  target_include_directories(${name} SYSTEM PRIVATE ${CMAKE_CURRENT_BINARY_DIR})
  target_compile_options(${name} PRIVATE -w)
  if(FLOTILLA_SANITIZE AND NOT CMAKE_BUILD_TYPE STREQUAL "Debug")
    # Optimizing all of it with their checks would take minutes.
    target_compile_options(${name} PRIVATE -O0 -fno-sanitize=undefined)
    set_target_properties(${name} PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)
  endif()
endfunction()

flotilla_generate(api_sources
  MESSAGES google/rpc/status.proto flotilla/internal/error_info.proto
  SERVICES
    flotilla/v1/auth.proto flotilla/v1/backup.proto flotilla/v1/cluster.proto
    flotilla/v1/diagnostics.proto flotilla/v1/directory.proto flotilla/v1/kv.proto
    flotilla/v1/lease.proto flotilla/v1/transactions.proto flotilla/v1/verify.proto
    flotilla/v1/watch.proto)

# The generated headers as users get them, with nothing under google/.
set(public_directory ${PROJECT_BINARY_DIR}/include)
set(public_stamp ${CMAKE_CURRENT_BINARY_DIR}/public_headers.stamp)
set(export_script ${PROJECT_SOURCE_DIR}/scripts/cmake/ExportGeneratedHeaders.cmake)
file(MAKE_DIRECTORY ${public_directory})
add_custom_command(
  OUTPUT ${public_stamp}
  COMMAND ${CMAKE_COMMAND} -DFROM=${CMAKE_CURRENT_BINARY_DIR} -DTO=${public_directory}
          -P ${export_script}
  COMMAND ${CMAKE_COMMAND} -E touch ${public_stamp}
  DEPENDS ${api_sources} ${export_script}
  VERBATIM)

# The stubs share most of their templates, so they are compiled as one. The messages are not: their
# files define the same static names, and users may link their own copy of google/rpc.
set(stubs ${api_sources})
list(FILTER stubs INCLUDE REGEX "[.]grpc[.]pb[.]cc$")
set_source_files_properties(${stubs} PROPERTIES HEADER_FILE_ONLY ON)
list(TRANSFORM stubs REPLACE ".*/(flotilla/v1/.*)" "#include \"\\1\"\n")
string(JOIN "" text ${stubs})
file(CONFIGURE OUTPUT stubs.cc CONTENT "${text}")
flotilla_generated_library(flotilla_api
  SOURCES ${api_sources} ${CMAKE_CURRENT_BINARY_DIR}/stubs.cc ${public_stamp} DEPS flotilla_grpc)

if(FLOTILLA_PROGRAMS)
  file(GLOB internal_messages CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}
    flotilla/internal/*.proto)
  list(REMOVE_ITEM internal_messages flotilla/internal/error_info.proto flotilla/internal/peer.proto)
  flotilla_generate(internal_sources
    MESSAGES google/rpc/error_details.proto ${internal_messages}
    SERVICES flotilla/internal/peer.proto)
  flotilla_generated_library(flotilla_proto SOURCES ${internal_sources} DEPS flotilla_api)
  target_include_directories(flotilla_proto SYSTEM INTERFACE ${CMAKE_CURRENT_BINARY_DIR})

  # Only the messages: the front end finds the methods by their descriptors.
  flotilla_generate(etcd_sources
    MESSAGES etcd/election.proto etcd/lock.proto etcd/mvcc.proto etcd/server.proto)
  flotilla_generated_library(flotilla_etcd_proto SOURCES ${etcd_sources} DEPS flotilla_grpc)
  target_include_directories(flotilla_etcd_proto SYSTEM INTERFACE ${CMAKE_CURRENT_BINARY_DIR})
endif()
