// A sortable table. It renders one page of rows, so its cost does not grow with the cluster.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { count, NONE } from "../model/format";
import { Empty, Step } from "./basics";

export interface Column<Row> {
  title: string;
  cell: (row: Row) => ComponentChildren;
  /** Makes the column sortable, and aligns it to the right. */
  value?: (row: Row) => number;
}

/** A sortable column. `read` returns undefined if the number is not known. */
export function numeric<Row>(
  title: string,
  read: (row: Row) => number | string | undefined,
  format: (value: number) => string = count,
): Column<Row> {
  const value = (row: Row) => Number(read(row) ?? 0);
  return { title, value, cell: (row) => (read(row) === undefined ? NONE : format(value(row))) };
}

interface Props<Row> {
  columns: Column<Row>[];
  rows: Row[];
  rowKey: (row: Row) => string;
  empty: ComponentChildren;
  pageSize?: number;
}

interface Order {
  title: string;
  direction: "ascending" | "descending";
}

function nextOrder(title: string, order?: Order): Order | undefined {
  if (order?.title !== title) return { title, direction: "descending" };
  return order.direction === "descending" ? { title, direction: "ascending" } : undefined;
}

function sorted<Row>(rows: Row[], columns: Column<Row>[], order?: Order): Row[] {
  const value = columns.find((column) => column.title === order?.title)?.value;
  const sign = order?.direction === "ascending" ? 1 : -1;
  return value ? [...rows].sort((a, b) => sign * (value(a) - value(b))) : rows;
}

export function Table<Row>({ columns, rows, rowKey, empty, pageSize = 25 }: Props<Row>) {
  const [order, setOrder] = useState<Order | undefined>(undefined);
  const [chosenPage, setPage] = useState(0);
  if (rows.length === 0) return <Empty>{empty}</Empty>;

  const lastPage = Math.ceil(rows.length / pageSize) - 1;
  const page = Math.min(chosenPage, lastPage);
  const first = page * pageSize;
  const shown = sorted(rows, columns, order).slice(first, first + pageSize);
  function sortBy(title: string) {
    setOrder(nextOrder(title, order));
    setPage(0);
  }

  return (
    <>
      <div class="scroll">
        <table>
          <thead>
            <tr>
              {columns.map(({ title, value }) => (
                <th
                  key={title}
                  class={value && "number"}
                  aria-sort={order?.title === title ? order.direction : undefined}
                >
                  {value ? <button onClick={() => sortBy(title)}>{title}</button> : title}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {shown.map((row) => (
              <tr key={rowKey(row)}>
                {columns.map(({ title, value, cell }) => (
                  <td key={title} class={value && "number"}>
                    {cell(row)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {lastPage > 0 && (
        <footer>
          {count(first + 1)}–{count(first + shown.length)} of {count(rows.length)}
          <Step action={page > 0 && (() => setPage(page - 1))}>Previous</Step>
          <Step action={page < lastPage && (() => setPage(page + 1))}>Next</Step>
        </footer>
      )}
    </>
  );
}
