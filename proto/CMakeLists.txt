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

# flotilla_join_generated(SOURCES NAME PATTERN): compiles the files of the list SOURCES that match
# PATTERN as one, NAME.cc, which it adds to the list. They share most of their templates. Files under
# google/ must stay apart, because users may link their own copies.
function(flotilla_join_generated sources name pattern)
  # The static names below are those of protoc 3.21. Later versions define others.
  if(NOT FLOTILLA_UNITY OR NOT Protobuf_VERSION MATCHES "^3[.]21[.]")
    return()
  endif()
  set(joined ${${sources}})
  list(FILTER joined INCLUDE REGEX "${pattern}")
  set_source_files_properties(${joined} PROPERTIES HEADER_FILE_ONLY ON)
  set(text "#include <google/protobuf/generated_message_reflection.h>\n")
  foreach(source IN LISTS joined)
    cmake_path(RELATIVE_PATH source BASE_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR})
    string(MAKE_C_IDENTIFIER ${source} suffix)
    # Every file of messages defines these two static names.
    string(APPEND text "#define schemas schemas_${suffix}\n"
      "#define file_default_instances file_default_instances_${suffix}\n"
      "#include \"${source}\"\n#undef schemas\n#undef file_default_instances\n")
  endforeach()
  file(CONFIGURE OUTPUT ${name}.cc CONTENT "${text}")
  set(${sources} ${${sources}} ${CMAKE_CURRENT_BINARY_DIR}/${name}.cc PARENT_SCOPE)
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

flotilla_join_generated(api_sources stubs "[.]grpc[.]pb[.]cc$")
flotilla_join_generated(api_sources messages "/flotilla/v1/[a-z0-9_]+[.]pb[.]cc$")
flotilla_generated_library(flotilla_api SOURCES ${api_sources} ${public_stamp} DEPS flotilla_grpc)

if(FLOTILLA_PROGRAMS)
  file(GLOB internal_messages CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}
    flotilla/internal/*.proto)
  list(REMOVE_ITEM internal_messages flotilla/internal/error_info.proto flotilla/internal/peer.proto)
  flotilla_generate(internal_sources
    MESSAGES google/rpc/error_details.proto grpc/health/v1/health.proto ${internal_messages}
    SERVICES flotilla/internal/peer.proto)
  flotilla_join_generated(internal_sources internal_messages "/flotilla/internal/[a-z0-9_]+[.]pb[.]cc$")
  flotilla_generated_library(flotilla_proto SOURCES ${internal_sources} DEPS flotilla_api)
  target_include_directories(flotilla_proto SYSTEM INTERFACE ${CMAKE_CURRENT_BINARY_DIR})

  # Only the messages: the front end finds the methods by their descriptors.
  flotilla_generate(etcd_sources
    MESSAGES
      etcd/auth.proto etcd/election.proto etcd/lease.proto etcd/lock.proto etcd/mvcc.proto
      etcd/server.proto)
  flotilla_join_generated(etcd_sources etcd_messages "[.]pb[.]cc$")
  flotilla_generated_library(flotilla_etcd_proto SOURCES ${etcd_sources} DEPS flotilla_grpc)
  target_include_directories(flotilla_etcd_proto SYSTEM INTERFACE ${CMAKE_CURRENT_BINARY_DIR})
endif()
