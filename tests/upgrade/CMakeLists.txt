# Each folder v<N> holds what a release with cluster version N wrote, and gets a test of its own.
file(GLOB fixtures CONFIGURE_DEPENDS v*/expected.json)
foreach(expected IN LISTS fixtures)
  cmake_path(GET expected PARENT_PATH fixture)
  cmake_path(GET fixture FILENAME version)
  flotilla_script_test(upgrade_fixture_${version} fixture_test.py PROCESSES ARGS ${fixture})
endforeach()
