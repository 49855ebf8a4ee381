# Added to the manual's project: a shared library that uses the administrative API, with strict
# warnings and with its own copy of google/rpc/error_details.proto.

find_package(Protobuf REQUIRED)
set(details ${CMAKE_CURRENT_BINARY_DIR}/google/rpc/error_details.pb)
add_custom_command(
  OUTPUT ${details}.cc ${details}.h
  COMMAND protobuf::protoc --cpp_out=${CMAKE_CURRENT_BINARY_DIR} -I ${CMAKE_CURRENT_SOURCE_DIR}
          google/rpc/error_details.proto)
add_library(googleapis STATIC ${details}.cc)
set_target_properties(googleapis PROPERTIES POSITION_INDEPENDENT_CODE ON)
target_include_directories(googleapis SYSTEM PUBLIC ${CMAKE_CURRENT_BINARY_DIR})
target_link_libraries(googleapis PUBLIC protobuf::libprotobuf)

add_library(plugin SHARED plugin.cpp)
target_compile_options(plugin PRIVATE -Wall -Wextra -Wconversion -Wshadow -Werror)
target_link_libraries(plugin PRIVATE flotilla::client googleapis)
target_link_options(plugin PRIVATE -Wl,--no-undefined)
