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
  return *this;
}

}  // namespace flotilla::sim
