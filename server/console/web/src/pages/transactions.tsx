// Open transactions, and which of them wait for which.
import type { Lock, Transaction, Wait } from "../api/messages";
import { reports, sum } from "../model/cluster";
import { count, duration, enumerator, NONE } from "../model/format";
import { Card, Data, KeyLink } from "../widgets/basics";
import { type Column, numeric, Table } from "../widgets/table";
import { WaitGraph } from "../widgets/wait_graph";
import type { PageProps } from "./props";

const DRAWN_WAITS_MAX = 200;

const age = (transaction: Transaction) => parseFloat(transaction.age ?? "0");
const id = (row: { transaction_id?: string }) => <Data text={row.transaction_id ?? NONE} />;

const OPEN: Column<Transaction>[] = [
  { title: "Transaction", cell: id },
  { title: "Node", cell: (row) => row.node_id },
  { title: "Phase", cell: (row) => enumerator("TRANSACTION_PHASE", row.phase) },
  { title: "Isolation", cell: (row) => enumerator("ISOLATION", row.isolation, "serializable") },
  { title: "Locking", cell: (row) => enumerator("LOCKING", row.locking, "optimistic") },
  numeric("Keys read", (row) => row.keys_read ?? 0),
  numeric("Keys written", (row) => row.keys_written ?? 0),
  numeric("Age", age, duration),
];

const WAITS: Column<Wait>[] = [
  { title: "Transaction", cell: id },
  { title: "Keyspace", cell: (wait) => wait.keyspace },
  { title: "Key", cell: (wait) => <KeyLink to={wait} /> },
  { title: "Waits for", cell: (wait) => <Data text={wait.waits_for?.join(", ") ?? NONE} /> },
];

const LOCKS: Column<Lock>[] = [
  { title: "Holder", cell: id },
  { title: "Keyspace", cell: (lock) => lock.keyspace },
  { title: "Key", cell: (lock) => (lock.ranges && !lock.key ? NONE : <KeyLink to={lock} />) },
  {
    title: "Lock",
    cell: (lock) => enumerator("LOCK_KIND", lock.kind) + (lock.ranges ? " (range)" : ""),
  },
  numeric("Held for", (lock) => parseFloat(lock.held ?? "0"), duration),
  numeric("Waiting", (lock) => lock.waiting ?? 0),
];

const lockKey = (row: Lock | Wait) => `${row.transaction_id} ${row.keyspace} ${row.key}`;

export function Transactions({ cluster }: PageProps) {
  const nodes = reports(cluster.snapshot);
  const total = sum(nodes.map((node) => node.open_transactions ?? 0));
  const open = nodes.flatMap((node) => node.transactions ?? []).sort((a, b) => age(b) - age(a));
  const waits = nodes.flatMap((node) => node.waits ?? []);
  const drawn = waits.slice(0, DRAWN_WAITS_MAX);
  const locks = nodes
    .flatMap((node) => node.contended_locks ?? [])
    .sort((a, b) => Number(b.waiting ?? 0) - Number(a.waiting ?? 0));
  const shown = (part: number, all: number) =>
    part < all && `${count(part)} of ${count(all)} shown`;
  return (
    <>
      <Card title="Wait-for graph" aside={shown(drawn.length, waits.length)}>
        {waits.length > 0 && <WaitGraph waits={drawn} />}
        <Table
          columns={WAITS}
          rows={waits}
          rowKey={lockKey}
          pageSize={5}
          empty="No transaction is waiting for a lock."
        />
      </Card>
      <Card title="Contended locks">
        <Table
          columns={LOCKS}
          rows={locks}
          rowKey={lockKey}
          pageSize={5}
          empty="No lock has a queue."
        />
      </Card>
      <Card title="Open transactions" aside={shown(open.length, total)}>
        <Table
          columns={OPEN}
          rows={open}
          rowKey={(row) => row.transaction_id}
          empty="No transaction is open."
        />
      </Card>
    </>
  );
}
