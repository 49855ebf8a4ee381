flotilla_library(flotilla_ring_study
  SOURCES ring_picture.cc ring_study.cc
  DEPS flotilla_placement)

flotilla_test(placement_test
  SOURCES
    hash_ring_test.cc
    ring_picture_test.cc
  DEPS flotilla_ring_study
  LABELS unit)

flotilla_test(balancer_test
  SOURCES
    balancer_property_test.cc
    balancer_repair_test.cc
    balancer_test.cc
    directory_voters_test.cc
    placement_sim.cc
    plan_test.cc
  DEPS flotilla_placement
  LABELS unit)

# Draws shard/placement/ring.svg again: ring_picture > shard/placement/ring.svg
flotilla_binary(ring_picture SOURCES ring_picture_main.cc DEPS flotilla_ring_study)
