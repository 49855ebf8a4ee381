// The nodes, grouped by zone.
import type { Member } from "../api/messages";
import { visible } from "../model/bytes";
import { nodeStatus, responds, zones } from "../model/cluster";
import { percent, plural, size } from "../model/format";
import { Badge, Card } from "./basics";
import { link } from "./route";

function NodeTile({ member }: { member: Member }) {
  const { node, report } = member;
  const status = nodeStatus(member);
  return (
    <a class={`node ${status.tone}`} href={link("shards", { node: node.node_id })}>
      <span>
        <b>Node {node.node_id}</b> <span class="quiet">{visible(node.address)}</span>
      </span>
      <Badge {...status} />
      <small title={visible(member.error)}>
        {report
          ? `${plural(report.replicas ?? 0, "replica")} · leads ${report.leaders ?? 0} · ` +
            `CPU ${percent(report.cpu_cores)} · ${size(report.memory_bytes)}`
          : visible(member.error)}
      </small>
    </a>
  );
}

export function Zones({ members = [] }: { members?: Member[] }) {
  const all = zones(members);
  const unnamed = all.length > 1 ? "No zone" : "Nodes";
  return (
    <div class="zones">
      {all.map(([name, nodes]) => (
        <Card
          key={name}
          title={name ? `Zone ${visible(name)}` : unnamed}
          aside={`${nodes.filter(responds).length} of ${nodes.length} up`}
        >
          <div class="nodes">
            {nodes.map((member) => (
              <NodeTile key={member.node.node_id} member={member} />
            ))}
          </div>
        </Card>
      ))}
    </div>
  );
}
