# Random damage to data directories: ./dev corrupt.

flotilla_library(flotilla_corruption_lib PRECOMPILED node
  SOURCES damage.cc image.cc subject.cc
  DEPS flotilla_lone_node)
flotilla_binary(flotilla_corruption SOURCES main.cc
  DEPS flotilla_corruption_lib flotilla_allocator CLI11::CLI11)

add_test(NAME corruption COMMAND flotilla_corruption --trials 500)
set_tests_properties(corruption PROPERTIES LABELS corruption TIMEOUT 600)
