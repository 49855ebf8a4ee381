# Read by find_package(flotilla). Defines the target flotilla::client.

include(${CMAKE_CURRENT_LIST_DIR}/FlotillaClientDependencies.cmake)
include(${CMAKE_CURRENT_LIST_DIR}/flotillaTargets.cmake)
