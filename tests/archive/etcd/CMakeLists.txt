flotilla_sources(sources)
flotilla_test(etcd_snapshot_test SOURCES ${sources} DEPS flotilla_etcd_snapshot)
