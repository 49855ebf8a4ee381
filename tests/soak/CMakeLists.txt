# `./dev soak` runs the rest of this folder.
flotilla_script_test(soak_growth_test growth_test.py NO_UNITTEST)
