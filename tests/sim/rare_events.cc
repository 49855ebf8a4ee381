#include "tests/sim/simulation.h"

namespace flotilla::sim {

RareEvents& RareEvents::operator+=(const RareEvents& other) {
  leaders += other.leaders;
  timestamps += other.timestamps;
  rejections += other.rejections;
  snapshots += other.snapshots;
  member_changes += other.member_changes;
  stopped_themselves += other.stopped_themselves;
  refused_for_room += other.refused_for_room;
  jobs += other.jobs;
  passes += other.passes;
  snapshot_reads += other.snapshot_reads;
  transactions += other.transactions;
  totals += other.totals;
  lists += other.lists;
  loose_writes += other.loose_writes;
  lost_writes += other.lost_writes;
  loose_leaders += other.loose_leaders;
  vacuums += other.vacuums;
  collected += other.collected;
  rebuilt_shards += other.rebuilt_shards;
  cut_transactions += other.cut_transactions;
  reported_losses += other.reported_losses;
  drills += other.drills;
  restores += other.restores;
  backup_totals += other.backup_totals;
  complete_checks += other.complete_checks;
  partial_checks += other.partial_checks;
  long_reads += other.long_reads;
  follower_reads += other.follower_reads;
  feed_events += other.feed_events;
  feed_resumptions += other.feed_resumptions;
  feed_comparisons += other.feed_comparisons;
  expired_leases += other.expired_leases;
  revoked_leases += other.revoked_leases;
  fenced_writes += other.fenced_writes;
  fenced_off += other.fenced_off;
  etcd_requests += other.etcd_requests;
  etcd_progress += other.etcd_progress;
  etcd_hashes += other.etcd_hashes;
  learners += other.learners;
  promotions += other.promotions;
  etcd_removals += other.etcd_removals;
  etcd_alarms += other.etcd_alarms;
  tenant_requests += other.tenant_requests;
  quota_cycles += other.quota_cycles;
  return *this;
}

}  // namespace flotilla::sim
