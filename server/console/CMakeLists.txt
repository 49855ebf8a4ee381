# Bundles web/ into a source file that defines Assets(). All of npm's files stay in the build folder.
option(FLOTILLA_CONSOLE "Build the web console into kvd; needs Node.js 26 and npm" ON)

set(web ${CMAKE_CURRENT_SOURCE_DIR}/web)
if(FLOTILLA_CONSOLE)
  find_program(FLOTILLA_NODE NAMES node nodejs)
  find_program(FLOTILLA_NPM npm)
  execute_process(COMMAND ${FLOTILLA_NODE} --print process.versions.node
    OUTPUT_VARIABLE node_version OUTPUT_STRIP_TRAILING_WHITESPACE)
  if(NOT node_version VERSION_GREATER_EQUAL 26 OR NOT FLOTILLA_NPM)
    message(FATAL_ERROR
      "The web console needs Node.js 26 or newer and npm to build. Install them (see "
      "docs/install.md), or pass -DFLOTILLA_CONSOLE=OFF to build kvd without the console.")
  endif()

  set(manifests ${web}/package.json ${web}/package-lock.json)
  add_custom_command(OUTPUT packages.stamp
    COMMAND ${CMAKE_COMMAND} -E copy ${manifests} .
    COMMAND ${FLOTILLA_NPM} ci --omit=dev --ignore-scripts --prefer-offline --no-audit --no-fund
            --no-update-notifier --loglevel=error
    COMMAND ${CMAKE_COMMAND} -E touch packages.stamp
    DEPENDS ${manifests}
    COMMENT "Installing the console's npm packages (-DFLOTILLA_CONSOLE=OFF builds without them)"
    VERBATIM)

  file(GLOB_RECURSE web_sources CONFIGURE_DEPENDS ${web}/src/*)
  set(generated ${CMAKE_CURRENT_BINARY_DIR}/assets.cc)
  add_custom_command(OUTPUT ${generated}
    COMMAND ${FLOTILLA_NODE} ${web}/bundle.mjs ${CMAKE_CURRENT_BINARY_DIR}
    DEPENDS packages.stamp ${web}/bundle.mjs ${web}/tsconfig.json ${web_sources}
    COMMENT "Bundling the console"
    VERBATIM)
else()
  set(generated ${CMAKE_CURRENT_BINARY_DIR}/no_assets.cc)
  file(CONFIGURE OUTPUT ${generated} CONTENT [[
#include "server/console/assets.h"
namespace flotilla::console {
std::span<const Asset> Assets() { return {}; }
}
]])
endif()

add_library(flotilla_console_assets STATIC ${generated})
target_include_directories(flotilla_console_assets PRIVATE ${PROJECT_SOURCE_DIR})
set_target_properties(flotilla_console_assets PROPERTIES
  POSITION_INDEPENDENT_CODE ON EXPORT_COMPILE_COMMANDS OFF)
