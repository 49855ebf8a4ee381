// Zones, and what each node reports of itself.
import type { Member, Report, Snapshot } from "../api/messages";
import { visible } from "../model/bytes";
import { nodeStatus } from "../model/cluster";
import { dateTime, duration, latency, NONE, percent, size } from "../model/format";
import { Badge, Card, Data, Meter } from "../widgets/basics";
import { type Column, numeric, Table } from "../widgets/table";
import { Zones } from "../widgets/zones";
import type { PageProps } from "./props";

const nodeId = (member: Member) => member.node.node_id;

function reported(title: string, field: keyof Report, format?: (value: number) => string) {
  return numeric<Member>(title, ({ report }) => report && Number(report[field] ?? 0), format);
}

function disk({ report }: Member) {
  if (!report?.disk_total_bytes) return NONE;
  const free = Number(report.disk_free_bytes ?? 0);
  return (
    <>
      <Meter share={1 - free / Number(report.disk_total_bytes)} /> {size(free)} free
    </>
  );
}

function labels({ node }: Member) {
  const pairs = Object.entries(node.labels ?? {}).map(([name, value]) => `${name}=${value}`);
  return <Data text={visible(pairs.sort().join(", ")) || NONE} />;
}

function certificateExpiry({ report }: Member) {
  const seconds = Number(report?.certificate_expiry_seconds ?? 0);
  return seconds ? dateTime(seconds * 1000).slice(0, 10) : NONE;
}

const RESOURCES: Column<Member>[] = [
  { title: "Node", cell: nodeId },
  { title: "State", cell: (member) => <Badge {...nodeStatus(member)} /> },
  reported("Requests/s", "requests_per_second"),
  reported("Replicas", "replicas"),
  reported("Leaders", "leaders"),
  reported("CPU", "cpu_cores", percent),
  reported("Memory", "memory_bytes", size),
  reported("Stored", "stored_bytes", size),
  numeric("Log sync", ({ report }) => report?.sync_seconds, latency),
  { title: "Disk", cell: disk, value: ({ report }) => Number(report?.disk_free_bytes ?? 0) },
];

const processColumns = ({ directory_voters: voters = [] }: Snapshot): Column<Member>[] => [
  { title: "Node", cell: nodeId },
  { title: "Address", cell: ({ node }) => <Data text={visible(node.address)} /> },
  { title: "Labels", cell: labels },
  { title: "Directory", cell: (member) => (voters.includes(nodeId(member)) ? "voter" : NONE) },
  { title: "Release", cell: ({ report }) => report?.release ?? NONE },
  { title: "Certificate expires", cell: certificateExpiry },
  numeric("Clock offset", (member) => member.report && (member.clock_offset_seconds ?? 0), latency),
  reported("Uptime", "uptime_seconds", duration),
];

export function Nodes({ cluster: { snapshot } }: PageProps) {
  const table = { rows: snapshot.members ?? [], rowKey: nodeId, empty: "No member is known yet." };
  return (
    <>
      <Zones members={snapshot.members} />
      <Card title="Load and resources">
        <Table columns={RESOURCES} {...table} />
      </Card>
      <Card title="Processes" aside={`Cluster version ${snapshot.cluster_version ?? NONE}`}>
        <Table columns={processColumns(snapshot)} {...table} />
      </Card>
    </>
  );
}
