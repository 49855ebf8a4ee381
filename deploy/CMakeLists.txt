# What `cmake --install` installs. The component `runtime` is the Debian package flotilla,
# `development` is libflotilla-dev, and `python` is python3-flotilla.

include(CMakePackageConfigHelpers)

set(package_directory ${CMAKE_INSTALL_LIBDIR}/cmake/flotilla)
set(include_directory ${CMAKE_INSTALL_INCLUDEDIR}/flotilla)

install(TARGETS flotilla_client flotilla_core flotilla_api flotilla_grpc_threads flotilla_tls flotilla_grpc
  EXPORT flotillaTargets ARCHIVE COMPONENT development)
install(EXPORT flotillaTargets
  NAMESPACE flotilla:: DESTINATION ${package_directory} COMPONENT development)
# Later releases keep the API of earlier ones.
write_basic_package_version_file(flotillaConfigVersion.cmake COMPATIBILITY AnyNewerVersion)
install(FILES
    ${PROJECT_SOURCE_DIR}/scripts/cmake/flotillaConfig.cmake
    ${PROJECT_SOURCE_DIR}/scripts/cmake/FlotillaClientDependencies.cmake
    ${CMAKE_CURRENT_BINARY_DIR}/flotillaConfigVersion.cmake
  DESTINATION ${package_directory} COMPONENT development)

file(GLOB client_headers CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/client/*.h)
install(FILES ${client_headers} DESTINATION ${include_directory}/client COMPONENT development)
set(base_headers
  check.h clock.h executor.h function.h grpc_threads.h raise.h random.h real_executor.h reasons.inc
  status.h strong.h tls.h types.h)
list(TRANSFORM base_headers PREPEND ${PROJECT_SOURCE_DIR}/base/)
install(FILES ${base_headers} DESTINATION ${include_directory}/base COMPONENT development)
install(DIRECTORY ${PROJECT_BINARY_DIR}/include/flotilla/v1 ${PROJECT_SOURCE_DIR}/proto/flotilla/v1
  DESTINATION ${include_directory} COMPONENT development)

if(NOT FLOTILLA_PROGRAMS)
  return()
endif()

# Programs that were linked against libraries outside the system's directories keep finding them.
set_target_properties(kvd kvctl PROPERTIES INSTALL_RPATH_USE_LINK_PATH ON)
install(TARGETS kvd kvctl RUNTIME COMPONENT runtime)
if(FLOTILLA_STATIC_LIBRARIES)
  # Debian 12's libstdc++ is older than the compiler's. Linking it statically would put two into the
  # process, because Debian's shared libraries load one too.
  foreach(name libstdc++.so.6 libgcc_s.so.1)
    execute_process(COMMAND g++ -print-file-name=${name}
      OUTPUT_VARIABLE library OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
    file(REAL_PATH ${library} library)
    install(FILES ${library} DESTINATION lib/flotilla RENAME ${name} COMPONENT runtime)
  endforeach()
endif()
install(FILES flotilla.sysusers
  DESTINATION lib/sysusers.d RENAME flotilla.conf COMPONENT runtime)
install(FILES prometheus/alerts.yml prometheus/grafana-dashboard.json prometheus/prometheus.yml
  DESTINATION ${CMAKE_INSTALL_DATADIR}/flotilla COMPONENT runtime)
# Only Debian's Python looks there, so it is installed only on request.
install(DIRECTORY ${PROJECT_SOURCE_DIR}/client/python/src/flotilla
  DESTINATION lib/python3/dist-packages COMPONENT python EXCLUDE_FROM_ALL
  PATTERN __pycache__ EXCLUDE)
configure_file(InstallGenerated.cmake.in InstallGenerated.cmake @ONLY)
install(SCRIPT ${CMAKE_CURRENT_BINARY_DIR}/InstallGenerated.cmake COMPONENT runtime)
