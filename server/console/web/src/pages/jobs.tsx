// Running and recently finished background jobs.
import type { Job, Snapshot } from "../api/messages";
import { visible } from "../model/bytes";
import { clusterTimeMs, isActive, jobStatus } from "../model/cluster";
import { ago, enumerator, NONE, timestampMs } from "../model/format";
import { Badge, Card } from "../widgets/basics";
import { type Column, numeric, Table } from "../widgets/table";
import type { PageProps } from "./props";

function subject(job: Job, { keyspaces = [] }: Snapshot): string {
  const parts = [
    job.keyspace_id && keyspaces.find(({ id }) => id === job.keyspace_id)?.name,
    job.group_id && `shard ${job.group_id}`,
    job.other_group_id && `and ${job.other_group_id}`,
    job.from_node_id && `from node ${job.from_node_id}`,
    job.to_node_id && `to node ${job.to_node_id}`,
  ];
  return parts.filter(Boolean).join(" ") || NONE;
}

const prose = (text?: string) => <span class="prose">{visible(text) || NONE}</span>;

function columns(snapshot: Snapshot): Column<Job>[] {
  const since = (ms: number) => ago(ms, clusterTimeMs(snapshot));
  return [
    { title: "Job", cell: (job) => job.job_id },
    { title: "Kind", cell: (job) => enumerator("JOB_KIND", job.kind) },
    { title: "State", cell: (job) => <Badge {...jobStatus(job)} /> },
    { title: "Subject", cell: (job) => subject(job, snapshot) },
    { title: "Reason", cell: (job) => prose(job.reason) },
    { title: "Step or error", cell: (job) => prose(job.error ?? (isActive(job) ? job.step : "")) },
    numeric("Started", (job) => job.created && timestampMs(job.created), since),
    numeric("Updated", (job) => job.updated && timestampMs(job.updated), since),
  ];
}

export function Jobs({ cluster: { snapshot } }: PageProps) {
  const { jobs = [] } = snapshot;
  const table = { columns: columns(snapshot), rowKey: (job: Job) => job.job_id };
  return (
    <>
      <Card title="Running">
        <Table
          {...table}
          rows={jobs.filter(isActive)}
          empty="No job is running. Splits, merges, moves, drains and backups appear here."
        />
      </Card>
      <Card title="Finished">
        <Table {...table} rows={jobs.filter((job) => !isActive(job))} empty="No recent jobs." />
      </Card>
    </>
  );
}
