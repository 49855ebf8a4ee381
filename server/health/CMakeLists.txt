# kvctl links it too.
flotilla_library(flotilla_health SOURCES shortages.cc DEPS flotilla_proto)
