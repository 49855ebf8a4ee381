// Controls that keep their value in the URL.
import type { Snapshot } from "../api/messages";
import { type Query, setQuery } from "./route";

interface Props {
  label: string;
  name: string;
  query: Query;
  options: [value: string, label: string][];
}

export function Filter({ label, name, query, options }: Props) {
  return (
    <label>
      {label}
      <select
        name={name}
        value={query[name] ?? ""}
        onChange={(event) => setQuery({ [name]: event.currentTarget.value })}
      >
        {options.map(([value, text]) => (
          <option key={value} value={value}>
            {text}
          </option>
        ))}
      </select>
    </label>
  );
}

export function KeyspaceFilter({ snapshot, query }: { snapshot: Snapshot; query: Query }) {
  const names: Props["options"] = (snapshot.keyspaces ?? []).map(({ name }) => [name, name]);
  return (
    <Filter label="Keyspace" name="keyspace" query={query} options={[["", "all"], ...names]} />
  );
}

const PERIODS: Props["options"] = [
  ["1", "1 min"],
  ["", "5 min"],
  ["10", "10 min"],
];

export const PeriodFilter = ({ query }: { query: Query }) => (
  <Filter label="Last" name="minutes" query={query} options={PERIODS} />
);

export function periodSeconds(query: Query): number {
  return 60 * Number(PERIODS.find(([value]) => value === query.minutes)?.[0] || 5);
}
