# The web console in Debian's headless Chromium, against real clusters.
if(NOT FLOTILLA_CONSOLE)
  return()
endif()

foreach(name pages keys access)
  flotilla_script_test(console_${name}_test ${name}_test.py PROCESSES DEBIAN)
endforeach()
