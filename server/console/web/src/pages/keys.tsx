// The read-only key browser. It reads only when the user asks, and never polls.
import { useState } from "preact/hooks";
import type { Session } from "../api/http";
import { type KeyPage, listKeys } from "../api/keys";
import { useRequest } from "../api/use_request";
import { type Bytes, displayBase64, parse } from "../model/bytes";
import { dateTime, plural, size, timestampMs } from "../model/format";
import { Card, Data, Empty, Failure, Loading, Step } from "../widgets/basics";
import { Filter } from "../widgets/filters";
import { link, type Query, setQuery } from "../widgets/route";
import { SearchField } from "../widgets/search_field";
import { type Column, numeric, Table } from "../widgets/table";
import { KeyHistory } from "./key_history";

type Row = KeyPage["rows"][number];

function columns(query: Query, values: boolean): Column<Row>[] {
  function keyLink(row: Row) {
    const key = displayBase64(row.key);
    return (
      <a href={link("keys", { ...query, key })} aria-current={key === query.key}>
        <Data text={key} />
      </a>
    );
  }
  const valueColumns: Column<Row>[] = [
    { title: "Value", cell: (row) => <Data text={displayBase64(row.value)} /> },
    numeric("Size", (row) => row.value_bytes, size),
  ];
  const timeColumns: Column<Row>[] = [
    numeric("Written", (row) => timestampMs(row.version), dateTime),
    numeric("Expires", (row) => row.expires_ms || undefined, dateTime),
  ];
  // An open history takes half of the width, and has the times itself.
  return [
    { title: "Key", cell: keyLink },
    ...(values ? valueColumns : []),
    ...(query.key ? [] : timeColumns),
  ];
}

interface ListProps {
  keyspace: Session["keyspaces"][number];
  values: boolean;
  query: Query;
}

function KeyList({ keyspace, values, query }: ListProps) {
  const prefix = parse(query.prefix ?? "");
  // Where each page up to the current one starts.
  const [starts, setStarts] = useState<Bytes[]>([prefix || atob(keyspace.start)]);
  const start = starts.at(-1)!;
  const { data, error } = useRequest(() => listKeys(keyspace.name, prefix, start), [start]);
  const next = atob(data?.next ?? "");
  const pager = data && (
    <>
      Page {starts.length}, {plural(data.rows.length, "key")}
      <Step action={starts.length > 1 && (() => setStarts(starts.slice(0, -1)))}>Previous</Step>
      <Step action={next !== "" && next !== start && (() => setStarts([...starts, next]))}>
        Next
      </Step>
    </>
  );
  return (
    <Card title="Keys" aside={pager}>
      {error && <Failure message={error.message} />}
      {!error && !data && <Loading />}
      {data && (
        <Table
          columns={columns(query, values)}
          rows={data.rows}
          rowKey={(row) => row.key}
          pageSize={data.rows.length}
          empty={next ? "No keys so far. Next continues the search." : "No keys found."}
        />
      )}
    </Card>
  );
}

export function Keys({ session, query: given }: { session: Session; query: Query }) {
  const [searches, setSearches] = useState(0);
  const { keyspaces, values } = session;
  const name = given.keyspace ?? keyspaces[0]?.name;
  if (!name) return <Empty>You may not read any keys. An administrator can grant access.</Empty>;

  const keyspace = keyspaces.find((one) => one.name === name) ?? { name, start: "" };
  const names = [...new Set([...keyspaces.map((one) => one.name), name])];
  const query: Query = { ...given, keyspace: name };
  function search(prefix: string) {
    if (prefix === (query.prefix ?? "")) setSearches(searches + 1);
    else setQuery({ prefix, key: "" });
  }
  return (
    <>
      <div class="toolbar">
        <Filter label="Keyspace" name="keyspace" query={query} options={names.map((n) => [n, n])} />
        <SearchField
          label="Prefix"
          value={query.prefix ?? ""}
          placeholder="text, or \x00 for a byte"
          onSearch={search}
        />
        {query.prefix && (
          <a href={link("keys", { ...query, key: query.prefix })}>History of exactly this key</a>
        )}
      </div>
      {!values && (
        <p class="banner notice">
          Values are hidden because authentication is off. Turn it on, or start kvd with{" "}
          <code>--console-values true</code>.
        </p>
      )}
      <div class={query.key ? "columns" : undefined} key={`${name} ${searches}`}>
        <KeyList key={`list ${query.prefix}`} keyspace={keyspace} values={values} query={query} />
        {query.key && (
          <KeyHistory key={`key ${query.key}`} keyspace={name} name={parse(query.key)} />
        )}
      </div>
    </>
  );
}
