// The parts of proto/flotilla/v1/diagnostics.proto that the console reads, as proto3 JSON. A field
// that has its default value is absent.

export type Int64 = string;
export type Base64 = string;
/** Such as "1.5s". */
export type Duration = string;

export interface Diagnosis {
  findings?: Finding[];
  notes?: string[];
  tolerated_failures?: number;
  snapshot: Snapshot;
  history?: Sample[];
}

export interface Finding {
  rule: string;
  severity: string;
  summary: string;
  evidence?: string[];
  advice?: string;
  command?: string;
}

export interface Snapshot {
  cluster_version?: number;
  collector_id?: Int64;
  time_ms: Int64;
  cluster_time_ms?: Int64;
  members?: Member[];
  directory_voters?: Int64[];
  keyspaces?: Keyspace[];
  shards?: Shard[];
  jobs?: Job[];
  backups?: Backup[];
  uses?: KeyspaceUse[];
}

export interface KeyspaceUse {
  keyspace: string;
  tenant?: boolean;
  stored_bytes?: Int64;
  requests_per_second?: number;
  recently_refused?: Int64;
  watches?: Int64;
}

export interface Member {
  node: { node_id: Int64; address?: string; labels?: Record<string, string>; role?: string };
  liveness?: string;
  report?: Report;
  error?: string;
  older_release?: boolean;
  clock_offset_seconds?: number;
}

export interface Report {
  state?: string;
  release?: string;
  uptime_seconds?: number;
  cpu_cores?: number;
  memory_bytes?: Int64;
  disk_free_bytes?: Int64;
  disk_total_bytes?: Int64;
  sync_seconds?: number;
  replicas?: number;
  leaders?: number;
  stored_bytes?: Int64;
  requests_per_second?: number;
  certificate_expiry_seconds?: Int64;
  open_transactions?: number;
  transactions?: Transaction[];
  waits?: Wait[];
  contended_locks?: Lock[];
  hot_keys?: HotKey[];
}

export interface Keyspace {
  id?: number;
  name: string;
  shards?: number;
  last_backup_timestamp?: Int64;
  lost_ranges?: number;
  quota?: { bytes?: Int64 };
  used_bytes?: Int64;
  alarms?: string[];
}

export interface Shard {
  group_id: Int64;
  keyspace?: string;
  start?: Base64;
  end?: Base64;
  first_slot?: number;
  past_last_slot?: number;
  voters?: Int64[];
  learners?: Int64[];
  pinned?: boolean;
  keys_hidden?: boolean;
  load?: {
    leader_id?: Int64;
    bytes?: Int64;
    keys?: Int64;
    reads_per_second?: number;
    writes_per_second?: number;
  };
}

export interface Job {
  job_id: Int64;
  kind?: string;
  state?: string;
  step?: string;
  group_id?: Int64;
  other_group_id?: Int64;
  from_node_id?: Int64;
  to_node_id?: Int64;
  keyspace_id?: number;
  reason?: string;
  error?: string;
  created?: Int64;
  updated?: Int64;
}

export interface Backup {
  job_id: Int64;
  location?: Base64;
  keyspaces?: string[];
  time_ms?: Int64;
  period_seconds?: number;
}

export interface Transaction {
  transaction_id: Int64;
  node_id?: Int64;
  age?: Duration;
  isolation?: string;
  phase?: string;
  keys_written?: Int64;
  keys_read?: Int64;
  locking?: string;
}

export interface KeyReference {
  keyspace?: string;
  key?: Base64;
}

export interface Wait extends KeyReference {
  transaction_id: Int64;
  waits_for?: Int64[];
}

export interface Lock extends KeyReference {
  ranges?: boolean;
  kind?: string;
  transaction_id?: Int64;
  held?: Duration;
  waiting?: Int64;
}

export interface HotKey extends KeyReference {
  group_id: Int64;
  requests_per_second?: number;
  share?: number;
}

export interface Sample {
  time_ms: Int64;
  reads_per_second?: number;
  writes_per_second?: number;
  errors_per_second?: number;
  p50_seconds?: number;
  p99_seconds?: number;
  group_ids?: Int64[];
  group_rates?: number[];
}
