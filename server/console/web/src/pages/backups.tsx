// The backups and restores among the cluster's recent jobs.
import type { Backup, Job, Keyspace } from "../api/messages";
import { displayBase64, visible } from "../model/bytes";
import { clusterTimeMs, jobStatus } from "../model/cluster";
import { ago, dateTime, duration, NONE, timestampMs } from "../model/format";
import { Badge, Card, Data } from "../widgets/basics";
import { type Column, numeric, Table } from "../widgets/table";
import type { PageProps } from "./props";

type Row = Backup & { job?: Job };

const state = ({ job }: Row) => (
  <>
    <Badge {...jobStatus(job)} /> <span class="prose">{visible(job?.error)}</span>
  </>
);

const COMMON: Column<Row>[] = [
  { title: "Job", cell: (row) => row.job_id },
  { title: "State", cell: state },
  { title: "Location", cell: (row) => <Data text={displayBase64(row.location) || "(hidden)"} /> },
  { title: "Keyspaces", cell: (row) => <Data text={row.keyspaces?.join(", ") ?? "all"} /> },
  { title: "Data as of", cell: (row) => (row.time_ms ? dateTime(row.time_ms) : NONE) },
];

const NO_BACKUP = (
  <>
    No recent job is a backup. <code>kvctl backup create DEST</code> makes one, and{" "}
    <code>kvctl backup list DEST</code> shows older ones.
  </>
);

const isRestore = (row: Row) => row.job?.kind === "JOB_KIND_RESTORE";
const jobId = (row: Row) => row.job_id;

export function Backups({ cluster: { snapshot } }: PageProps) {
  const jobs = new Map(snapshot.jobs?.map((job) => [job.job_id, job]));
  const rows = (snapshot.backups ?? []).map((one): Row => ({ ...one, job: jobs.get(one.job_id) }));
  const since = (ms: number) => ago(ms, clusterTimeMs(snapshot));
  const columns: Column<Row>[] = [
    ...COMMON,
    numeric("Taken", (row) => row.time_ms, since),
    numeric("Repeats every", (row) => row.period_seconds, duration),
  ];
  const protection: Column<Keyspace>[] = [
    { title: "Keyspace", cell: (row) => <Data text={row.name} /> },
    {
      title: "Newest backup",
      cell: ({ last_backup_timestamp: taken }) => (taken ? since(timestampMs(taken)) : "none"),
    },
    { title: "Lost ranges", cell: (row) => row.lost_ranges ?? 0 },
  ];
  const keyspaces = (snapshot.keyspaces ?? []).filter((row) => !row.name.startsWith("@"));
  const backups = rows.filter((row) => !isRestore(row));
  const restores = rows.filter(isRestore);
  return (
    <>
      <Card title="Backups">
        <Table columns={columns} rows={backups} rowKey={jobId} empty={NO_BACKUP} />
      </Card>
      <Card title="Restores">
        <Table columns={COMMON} rows={restores} rowKey={jobId} empty="No recent restores." />
      </Card>
      <Card title="Keyspaces">
        <Table columns={protection} rows={keyspaces} rowKey={(row) => row.name} empty={NONE} />
      </Card>
    </>
  );
}
