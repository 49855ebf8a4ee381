# Copies the generated headers of flotilla.v1 from FROM to TO.
#
# The API has fields of type google.rpc.Status, so its headers need that class. It goes to
# flotilla/v1/rpc_status.pb.h, where it cannot shadow a user's google/rpc/status.pb.h. The two files
# have the same include guard and define the same class, so a program may include both.

file(GLOB headers RELATIVE ${FROM} ${FROM}/flotilla/v1/*.pb.h)
foreach(header IN LISTS headers)
  file(READ ${FROM}/${header} text)
  string(REPLACE "\"google/rpc/status.pb.h\"" "\"flotilla/v1/rpc_status.pb.h\"" text "${text}")
  file(WRITE ${TO}/${header} "${text}")
endforeach()
file(COPY_FILE ${FROM}/google/rpc/status.pb.h ${TO}/flotilla/v1/rpc_status.pb.h)
