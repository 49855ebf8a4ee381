# Tests of the developer scripts in scripts/: one test for each file, named scripts_<file>.
file(GLOB script_tests CONFIGURE_DEPENDS *_test.py)
foreach(source IN LISTS script_tests)
  get_filename_component(name ${source} NAME_WE)
  add_test(NAME scripts_${name} COMMAND ${FLOTILLA_DEBIAN_PYTHON} ${source})
  set_tests_properties(scripts_${name} PROPERTIES
    LABELS "unit;debian" TIMEOUT 300 ENVIRONMENT PYTHONPATH=${PROJECT_SOURCE_DIR}/scripts)
endforeach()
