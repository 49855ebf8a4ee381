#include "server/config/node_options.h"

#include <algorithm>

#include "server/host/host_files.h"

namespace flotilla {

HostLimits LimitsFor(const Config& config) {
  HostLimits host = DetectHostLimits();
  host.memory_bytes = std::min(host.memory_bytes, config.storage.memory.value_or(UINT64_MAX));
  return host;
}

std::uint32_t ThreadsFor(const Config& config, const HostLimits& host) {
  return config.threads != 0 ? config.threads : host.cpus;
}

std::size_t LanesFor(std::uint32_t threads) { return std::clamp(threads / 2, 1U, 64U); }

NodeOptions ToNodeOptions(const Config& config, const HostLimits& host, std::uint32_t threads) {
  NodeOptions options;
  options.data_directory = config.data_dir;
  options.advertise_address = config.advertise;
  options.join = config.join;
  options.bootstrap_expect = config.bootstrap_expect;
  options.joining = {config.promote_joined, config.access.admit_unannounced};
  options.fork_cluster = config.fork_cluster;
  options.binary_version = FLOTILLA_VERSION;
  options.labels = config.labels;
  options.weight = config.weight;
  options.balance = config.placement.balance;
  options.balancer.dead_after = config.placement.replace_after;
  options.balancer.split_bytes = config.placement.split_size;
  options.balancer.split_requests_per_s = config.placement.split_load;
  options.election_timeout = config.election_timeout;
  options.heartbeat_interval = config.heartbeat_interval;
  options.leases = config.leases;
  options.quiesce_after = config.quiesce_after;
  options.slow_disk_after = config.slow_disk_after;
  options.block_cache_bytes = config.storage.block_cache;
  options.log.segment_bytes = config.storage.wal_segment;
  options.log.cache_bytes = config.storage.wal_cache;
  options.log.live_bytes_soft_max = config.storage.wal_max;
  // RocksDB raises a smaller memtable to this, but the sizes of its levels would stay too small.
  options.store.memtable_bytes = std::max<std::uint64_t>(config.storage.memtable, 64 << 10);
  options.store.direct_reads = config.storage.direct_reads;
  options.admitted_requests_max = config.requests_max;
  options.compact_after_bytes = config.storage.compact_after;
  options.background_bytes_per_second_max =
      config.storage.compaction_rate.value_or(AutoCompactionRate(threads));
  options.snapshot_bytes_per_second_max = config.storage.snapshot_rate;
  options.disk_reserve_bytes = config.storage.disk_reserve;
  options.vacuum.automatic = config.vacuum.automatic;
  options.vacuum.versions_min = config.vacuum.threshold;
  options.vacuum.fraction_min = config.vacuum.percent / 100.0;
  options.vacuum.age_max = config.vacuum.age;
  options.vacuum.hold_max = config.vacuum.hold;
  options.log.stamp_file = StampHostFile;
  options.capacity = CapacityOfHost(host.memory_bytes);
  FitToMemory(host.memory_bytes, options);
  options.write_buffer_bytes = config.storage.write_buffer.value_or(0);
  if (options.write_buffer_bytes == 0)
    options.write_buffer_bytes =
        AutoWriteBuffer(threads, host.memory_bytes, options.block_cache_bytes);
  return options;
}

}  // namespace flotilla
