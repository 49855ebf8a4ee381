# Tests of the developer scripts in scripts/: one test for each file, named scripts_<file>.
set(arguments_of_affected_test ${PROJECT_BINARY_DIR})
file(GLOB script_tests CONFIGURE_DEPENDS *_test.py)
foreach(source IN LISTS script_tests)
  get_filename_component(name ${source} NAME_WE)
  flotilla_script_test(scripts_${name} ${source} DEBIAN ARGS ${arguments_of_${name}})
endforeach()
