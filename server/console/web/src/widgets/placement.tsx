// One strip for each node, with a cell for each shard in key order. A strip has one path for each
// role, so the number of elements does not depend on the number of shards.
import type { Int64, Member, Shard } from "../api/messages";
import { visible } from "../model/bytes";
import { nodeStatus, shardRange, zones } from "../model/cluster";
import { count, plural } from "../model/format";
import { Badge, Card } from "./basics";
import { setQuery } from "./route";

const ROLES = ["leader", "follower", "learner"] as const;
const COLUMNS_MIN = 24;
const COLUMNS_MAX = 125;

export function roleOf(shard: Shard, node: Int64): (typeof ROLES)[number] | undefined {
  if (shard.load?.leader_id === node) return "leader";
  if (shard.voters?.includes(node)) return "follower";
  return shard.learners?.includes(node) ? "learner" : undefined;
}

function Strip({ member, shards }: { member: Member; shards: Shard[] }) {
  const { node_id: id, labels } = member.node;
  const columns = Math.max(COLUMNS_MIN, Math.min(COLUMNS_MAX, shards.length));
  const lines = Math.max(1, Math.ceil(shards.length / columns));
  const cells = { leader: [] as string[], follower: [] as string[], learner: [] as string[] };
  shards.forEach((shard, index) => {
    const role = roleOf(shard, id);
    if (role) cells[role].push(`M${index % columns} ${Math.floor(index / columns)}h.86v.86h-.86z`);
  });

  function shardAt(event: MouseEvent): Shard | undefined {
    const box = (event.currentTarget as Element).getBoundingClientRect();
    const line = Math.floor(((event.clientY - box.top) / box.height) * lines);
    return shards[line * columns + Math.floor(((event.clientX - box.left) / box.width) * columns)];
  }
  const describe = (shard?: Shard) =>
    shard ? `Shard ${shard.group_id}: ${shard.keyspace} ${shardRange(shard)}` : "";

  const status = nodeStatus(member);
  return (
    <>
      <span>
        <b>Node {id}</b> <span class="quiet">{labels?.zone && `zone ${visible(labels.zone)}`}</span>
      </span>
      <Badge {...status} />
      <div
        class={`strip ${status.tone}`}
        aria-hidden="true"
        onMouseMove={(event) => (event.currentTarget.title = describe(shardAt(event)))}
        onClick={(event) => setQuery({ shard: shardAt(event)?.group_id })}
      >
        <svg
          viewBox={`0 0 ${columns} ${lines}`}
          preserveAspectRatio="none"
          height={Math.max(22, Math.min(80, 7 * lines))}
        >
          {ROLES.map((role) => (
            <path key={role} class={role} d={cells[role].join("")} />
          ))}
        </svg>
      </div>
      <span class="quiet">
        {plural(Object.values(cells).flat().length, "replica")}, leads {count(cells.leader.length)}
      </span>
    </>
  );
}

export function Placement({ members, shards }: { members: Member[]; shards: Shard[] }) {
  const legend = ROLES.map((role) => (
    <span key={role}>
      <i class={`swatch ${role}`} />
      {role}
    </span>
  ));
  return (
    <Card title="Shards on nodes" aside={legend}>
      <div class="placement scroll">
        {zones(members)
          .flatMap(([, nodes]) => nodes)
          .map((member) => (
            <Strip key={member.node.node_id} member={member} shards={shards} />
          ))}
      </div>
    </Card>
  );
}
