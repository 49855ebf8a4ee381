// What each tenant uses, and each other keyspace that has a quota.
import type { Keyspace, KeyspaceUse } from "../api/messages";
import { visible } from "../model/bytes";
import type { Status } from "../model/cluster";
import { NONE, percent, size } from "../model/format";
import { Badge, Card, Data, Meter } from "../widgets/basics";
import { type Column, numeric, Table } from "../widgets/table";
import type { PageProps } from "./props";

type Row = KeyspaceUse & { settings?: Keyspace };

const quotaOf = (row: Row) => Number(row.settings?.quota?.bytes ?? 0) || undefined;
const usedOf = (row: Row) => quotaOf(row) && Number(row.settings?.used_bytes ?? 0);
const shareOf = (row: Row) => (usedOf(row) ?? 0) / (quotaOf(row) ?? 1);

function statusOf(row: Row): Status {
  if (!row.settings) return { tone: "critical", label: "no keyspace" };
  if (row.settings.alarms?.length) return { tone: "warning", label: "alarm" };
  if (shareOf(row) >= 1) return { tone: "warning", label: "full" };
  return row.recently_refused
    ? { tone: "warning", label: "limited" }
    : { tone: "good", label: "ok" };
}

const fullness = (row: Row) => (
  <>
    {percent(shareOf(row))} <Meter share={shareOf(row)} />
  </>
);

const COLUMNS: Column<Row>[] = [
  { title: "Name", cell: (row) => <Data text={visible(row.keyspace)} /> },
  { title: "State", cell: (row) => <Badge {...statusOf(row)} /> },
  numeric("Used", usedOf, size),
  numeric("Quota", quotaOf, size),
  { title: "Of quota", value: shareOf, cell: (row) => (quotaOf(row) ? fullness(row) : NONE) },
  numeric("Stored", (row) => row.stored_bytes ?? 0, size),
  numeric("Requests/s", (row) => row.requests_per_second ?? 0),
  numeric("Watches", (row) => row.watches ?? 0),
  numeric("Refused in 1 min", (row) => row.recently_refused ?? 0),
];

const NO_TENANT = (
  <>
    The cluster has no tenants. <code>kvctl tenant create NAME</code> makes one.
  </>
);

const nameOf = (row: Row) => row.keyspace;

export function Tenants({ cluster: { snapshot } }: PageProps) {
  const keyspaces = new Map(snapshot.keyspaces?.map((one) => [one.name, one]));
  const rows = (snapshot.uses ?? []).map((use): Row => ({
    ...use,
    settings: keyspaces.get(use.keyspace),
  }));
  const tenants = rows.filter((row) => row.tenant);
  const others = rows.filter((row) => !row.tenant);
  return (
    <>
      <Card title="Tenants">
        <Table columns={COLUMNS} rows={tenants} rowKey={nameOf} empty={NO_TENANT} />
      </Card>
      <Card title="Other keyspaces with a quota">
        <Table columns={COLUMNS} rows={others} rowKey={nameOf} empty="None." />
      </Card>
    </>
  );
}
