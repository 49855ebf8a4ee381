foreach(folder core log transport)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${folder}/CMakeLists.txt)
    add_subdirectory(${folder})
  endif()
endforeach()

flotilla_test(reconcile_test SOURCES reconcile_test.cc DEPS flotilla_raft LABELS unit)

flotilla_test(snapshot_transfer_test
  SOURCES snapshot_transfer_test.cc
  DEPS flotilla_raft flotilla_sim_executor flotilla_sim_fs
  LABELS unit)

flotilla_test(persister_test
  SOURCES persister_test.cc sender_test.cc
  DEPS flotilla_raft
  LABELS unit)

flotilla_test(apply_pump_test SOURCES apply_pump_test.cc DEPS flotilla_raft LABELS unit)

flotilla_test(ahead_test
  SOURCES ahead_test.cc
  DEPS flotilla_raft flotilla_sim_executor flotilla_sim_fs
  LABELS unit)

flotilla_test(group_retire_test
  SOURCES group_retire_test.cc
  DEPS flotilla_raft flotilla_sim_fs
  LABELS unit)

flotilla_test(group_log_test
  SOURCES group_log_test.cc late_apply_test.cc overwritten_test.cc
  DEPS flotilla_raft flotilla_sim_executor flotilla_sim_fs
  LABELS unit)

flotilla_test(group_parts_test
  SOURCES core_ticker_test.cc log_compactor_test.cc mailbox_test.cc pending_proposals_test.cc
          snapshot_coordinator_test.cc
  DEPS flotilla_raft flotilla_sim_executor flotilla_sim_fs
  LABELS unit)
