// The heat map, and the hottest ranges and keys as text.
import type { HotKey } from "../api/messages";
import { shardRange } from "../model/cluster";
import { percent, plural } from "../model/format";
import { type HeatRow, heatRows } from "../model/heat";
import { timeSlots } from "../model/history";
import { Card, Data, Empty, KeyLink, Loading } from "../widgets/basics";
import { KeyspaceFilter, PeriodFilter, periodSeconds } from "../widgets/filters";
import { HeatMap } from "../widgets/heat_map";
import { link } from "../widgets/route";
import { type Column, numeric, Table } from "../widgets/table";
import type { PageProps } from "./props";

type NodeHotKey = HotKey & { node: string };

const shardLink = (shard: string) => <a href={link("shards", { shard })}>{shard}</a>;

const RANGES: Column<HeatRow>[] = [
  { title: "Shard", cell: ({ shard }) => shardLink(shard.group_id) },
  { title: "Keyspace", cell: ({ shard }) => shard.keyspace },
  { title: "Range", cell: ({ shard }) => <Data text={shardRange(shard)} /> },
  numeric("Now", (row) => row.now),
  numeric("Peak", (row) => row.peak),
];

const KEYS: Column<NodeHotKey>[] = [
  { title: "Shard", cell: (hot) => shardLink(hot.group_id) },
  { title: "Node", cell: (hot) => hot.node },
  { title: "Key", cell: (hot) => <KeyLink to={hot} /> },
  numeric("Requests/s", (hot) => hot.requests_per_second),
  numeric("Of replica", (hot) => hot.share, percent),
];

export function Load({ cluster: { snapshot, shards, history }, query }: PageProps) {
  if (!shards) return <Loading />;
  const chosen = (item: { keyspace?: string }) =>
    !query.keyspace || item.keyspace === query.keyspace;
  const slots = timeSlots(history, periodSeconds(query));
  const rows = heatRows(shards.filter(chosen), slots);
  const ranges = rows
    .filter((row) => row.peak > 0)
    .sort((a, b) => b.now - a.now || b.peak - a.peak);
  const keys = (snapshot.members ?? [])
    .flatMap(({ node, report }) =>
      (report?.hot_keys ?? []).map((hot) => ({ ...hot, node: node.node_id })),
    )
    .filter(chosen)
    .sort((a, b) => (b.requests_per_second ?? 0) - (a.requests_per_second ?? 0));
  return (
    <>
      <div class="toolbar">
        <KeyspaceFilter snapshot={snapshot} query={query} />
        <PeriodFilter query={query} />
      </div>
      <Card title="Load by key range" aside={`${plural(rows.length, "shard")} in key order`}>
        {rows.length > 0 ? <HeatMap rows={rows} slots={slots} /> : <Empty>No shards.</Empty>}
      </Card>
      <div class="columns hottest">
        <Card title="Hottest ranges" aside="requests/s">
          <Table
            columns={RANGES}
            rows={ranges}
            rowKey={({ shard }) => shard.group_id}
            pageSize={8}
            empty="No shard had requests in this period."
          />
        </Card>
        <Card title="Hottest keys" aside="estimated from a sample">
          <Table
            columns={KEYS}
            rows={keys}
            rowKey={(hot) => `${hot.node} ${hot.group_id}`}
            pageSize={8}
            empty="No key stands out now."
          />
        </Card>
      </div>
    </>
  );
}
