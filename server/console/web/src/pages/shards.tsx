// Where the shards' replicas are, and a searchable list of the shards.
import type { Int64, Shard } from "../api/messages";
import { parse } from "../model/bytes";
import { responds, shardRange, type Status } from "../model/cluster";
import { plural, size } from "../model/format";
import { Badge, Card, Data, Loading } from "../widgets/basics";
import { Filter, KeyspaceFilter } from "../widgets/filters";
import { Placement, roleOf } from "../widgets/placement";
import { type Query, setQuery } from "../widgets/route";
import { SearchField } from "../widgets/search_field";
import { type Column, numeric, Table } from "../widgets/table";
import type { PageProps } from "./props";

function shardStatus({ voters = [], load }: Shard, up: Set<Int64>): Status {
  const live = voters.filter((node) => up.has(node)).length;
  if (2 * live <= voters.length) return { tone: "critical", label: "no quorum" };
  if (!load?.leader_id) return { tone: "warning", label: "leader unknown" };
  if (live < voters.length) return { tone: "warning", label: `${live} of ${voters.length} up` };
  return { tone: "good", label: "ok" };
}

function holdsKey(shard: Shard, key: string): boolean {
  if (shard.past_last_slot || (shard.keys_hidden && !shard.start && !shard.end)) return false;
  return atob(shard.start ?? "") <= key && (!shard.end || key < atob(shard.end));
}

function matching(shards: Shard[], query: Query, up: Set<Int64>): Shard[] {
  const key = parse(query.key ?? "");
  return shards.filter(
    (shard) =>
      (!query.shard || shard.group_id === query.shard) &&
      (!query.node || roleOf(shard, query.node)) &&
      (!query.state || shardStatus(shard, up).tone !== "good") &&
      (!key || holdsKey(shard, key)),
  );
}

function replicas(shard: Shard, up: Set<Int64>) {
  return [...(shard.voters ?? []), ...(shard.learners ?? [])].map((node) => {
    const role = up.has(node) ? roleOf(shard, node) : "down";
    return (
      <span key={node} class={`replica ${role}`} role="img" title={`Node ${node}: ${role}`}>
        {node}
      </span>
    );
  });
}

const columns = (up: Set<Int64>): Column<Shard>[] => [
  { title: "Shard", cell: (shard) => shard.group_id + (shard.pinned ? " (pinned)" : "") },
  { title: "Keyspace", cell: (shard) => shard.keyspace },
  { title: "Range", cell: (shard) => <Data text={shardRange(shard)} /> },
  { title: "State", cell: (shard) => <Badge {...shardStatus(shard, up)} /> },
  { title: "Nodes", cell: (shard) => replicas(shard, up) },
  numeric("Size", ({ load }) => load && (load.bytes ?? 0), size),
  // The estimate counts old versions and deletions too.
  numeric("Versions", ({ load }) => load && (load.keys ?? 0)),
  numeric("Reads/s", ({ load }) => load && (load.reads_per_second ?? 0)),
  numeric("Writes/s", ({ load }) => load && (load.writes_per_second ?? 0)),
];

const STATES: [string, string][] = [
  ["", "all"],
  ["degraded", "degraded"],
];

export function Shards({ cluster: { snapshot, shards }, query }: PageProps) {
  if (!shards) return <Loading />;
  const { members = [] } = snapshot;
  const up = new Set(members.filter(responds).map(({ node }) => node.node_id));
  const nodes = members.map(({ node }): [string, string] => [node.node_id, node.node_id]);
  const inKeyspace = shards.filter((shard) => !query.keyspace || shard.keyspace === query.keyspace);
  const rows = matching(inKeyspace, query, up);
  return (
    <>
      <div class="toolbar">
        <KeyspaceFilter snapshot={snapshot} query={query} />
        <Filter label="Node" name="node" query={query} options={[["", "all"], ...nodes]} />
        <Filter label="State" name="state" query={query} options={STATES} />
        <SearchField
          label="Holds key"
          value={query.key ?? ""}
          placeholder="in a range keyspace"
          onSearch={(key) => setQuery({ key })}
        />
        {query.shard && (
          <button onClick={() => setQuery({ shard: "" })}>Clear filter: shard {query.shard}</button>
        )}
      </div>
      <Placement members={members} shards={inKeyspace} />
      <Card title="Shards" aside={plural(rows.length, "shard")}>
        <Table
          key={JSON.stringify(query)}
          columns={columns(up)}
          rows={rows}
          rowKey={(shard) => shard.group_id}
          empty="No shard matches these filters."
        />
      </Card>
    </>
  );
}
