// Lays out the wait-for graph in columns. Transactions that wait for nothing are in column 0.
import type { Int64, Wait } from "../api/messages";

export interface Vertex {
  id: Int64;
  column: number;
  row: number;
  wait?: Wait;
}

export interface Edge {
  from: Vertex;
  to: Vertex;
  /** The edge closes a cycle, which is a deadlock. */
  cyclic: boolean;
}

export function layOut(waits: Wait[]): { vertices: Vertex[]; edges: Edge[] } {
  const blockers = new Map<Int64, Int64[]>();
  for (const { transaction_id: id, waits_for = [] } of waits) {
    blockers.set(id, [...new Set([...(blockers.get(id) ?? []), ...waits_for])]);
  }
  const waitOf = new Map(waits.map((wait) => [wait.transaction_id, wait]));
  const vertices = new Map<Int64, Vertex>();
  const path = new Set<Int64>();
  const freeRows: number[] = [];
  const edges: Edge[] = [];

  function place(id: Int64): Vertex {
    const known = vertices.get(id);
    if (known) return known;
    const vertex = { id, column: 0, row: 0, wait: waitOf.get(id) };
    vertices.set(id, vertex);
    path.add(id);
    const targets = (blockers.get(id) ?? []).map(place);
    const placed = targets.filter((target) => !path.has(target.id));
    for (const to of targets) {
      const cyclic = path.has(to.id);
      // In a queue each waiter waits for all before it. The edge to the nearest implies the rest.
      const implied = placed.some(
        (other) => other.column > to.column && blockers.get(other.id)?.includes(to.id),
      );
      if (cyclic || !implied) edges.push({ from: vertex, to, cyclic });
    }
    path.delete(id);
    vertex.column = Math.max(0, ...placed.map((target) => target.column + 1));
    const preferredRow = placed[0]?.row ?? Math.max(0, ...freeRows);
    vertex.row = Math.max(freeRows[vertex.column] ?? 0, preferredRow);
    freeRows[vertex.column] = vertex.row + 1;
    return vertex;
  }

  for (const id of [...blockers.keys()].sort()) place(id);
  return { vertices: [...vertices.values()], edges };
}
