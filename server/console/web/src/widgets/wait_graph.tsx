// Draws the wait-for graph. An arrow points from a transaction to the one that it waits for.
import type { Wait } from "../api/messages";
import { displayBase64 } from "../model/bytes";
import { type Edge, layOut, type Vertex } from "../model/wait_graph";

const WIDTH = 172;
const HEIGHT = 48;
const MARGIN = 16;
const CAPTION_LENGTH_MAX = 24;

const left = (vertex: Vertex) => MARGIN + vertex.column * (WIDTH + 44);
const top = (vertex: Vertex) => MARGIN + vertex.row * (HEIGHT + 18);

function curve({ from, to, cyclic }: Edge): string {
  if (cyclic) {
    // This edge runs against the others, so it passes below the boxes.
    const below = Math.max(top(from), top(to)) + HEIGHT + 13;
    const start = `M${left(from) + WIDTH / 2} ${top(from) + HEIGHT}`;
    return `${start}V${below}H${left(to) + WIDTH / 2}V${top(to) + HEIGHT}`;
  }
  const [x1, y1] = [left(from), top(from) + HEIGHT / 2];
  const [x2, y2] = [left(to) + WIDTH, top(to) + HEIGHT / 2];
  const middle = (x1 + x2) / 2;
  return `M${x1} ${y1}C${middle} ${y1} ${middle} ${y2} ${x2} ${y2}`;
}

function Box({ vertex }: { vertex: Vertex }) {
  const { id, wait } = vertex;
  const caption = wait ? `wants ${displayBase64(wait.key) || "a hidden key"}` : "holds the lock";
  const fits = caption.length <= CAPTION_LENGTH_MAX;
  return (
    <g class={wait ? "waiter" : "holder"} transform={`translate(${left(vertex)} ${top(vertex)})`}>
      <title>{caption}</title>
      <rect width={WIDTH} height={HEIGHT} rx={6} />
      <text class="id" x={12} y={20}>
        {id}
      </text>
      <text x={12} y={37}>
        {fits ? caption : `${caption.slice(0, CAPTION_LENGTH_MAX - 1)}…`}
      </text>
    </g>
  );
}

export function WaitGraph({ waits }: { waits: Wait[] }) {
  const { vertices, edges } = layOut(waits);
  return (
    <div class="graph scroll" tabIndex={0} role="img" aria-label="The table of waits, as a graph">
      <svg
        width={Math.max(...vertices.map(left)) + WIDTH + MARGIN}
        height={Math.max(...vertices.map(top)) + HEIGHT + MARGIN}
      >
        <marker id="arrow" markerWidth={6} markerHeight={6} refX={6} refY={3} orient="auto">
          <path d="M0 0L6 3L0 6z" />
        </marker>
        {edges.map((edge) => (
          <path
            key={`${edge.from.id} ${edge.to.id}`}
            class={edge.cyclic ? "edge cyclic" : "edge"}
            d={curve(edge)}
            marker-end="url(#arrow)"
          />
        ))}
        {vertices.map((vertex) => (
          <Box key={vertex.id} vertex={vertex} />
        ))}
      </svg>
    </div>
  );
}
