// The request rates of shards over time.
import type { Shard } from "../api/messages";
import type { Slot } from "./history";

export interface HeatRow {
  shard: Shard;
  /** Requests per second in each slot. */
  rates: Uint32Array;
  now: number;
  peak: number;
}

export function heatRows(shards: Shard[], slots: Slot[]): HeatRow[] {
  const cells = new Uint32Array(shards.length * slots.length);
  const rows = shards.map((shard, index) => {
    const rates = cells.subarray(index * slots.length, (index + 1) * slots.length);
    return { shard, rates, now: 0, peak: 0 };
  });
  const byGroup = new Map(rows.map((row) => [row.shard.group_id, row]));
  slots.forEach(({ sample }, column) => {
    sample?.group_ids?.forEach((group, index) => {
      const row = byGroup.get(group);
      if (!row) return;
      const rate = sample.group_rates?.[index] ?? 0;
      row.rates[column] = rate;
      row.peak = Math.max(row.peak, rate);
      // The newest sample may be incomplete, so the one before it counts too.
      if (column >= slots.length - 2) row.now = Math.max(row.now, rate);
    });
  });
  return rows;
}

/** The index of the row in [from, to) that has the highest rate in `column`. */
export function hottestRow(rows: HeatRow[], from: number, to: number, column: number): number {
  const rate = (index: number) => rows[index]?.rates[column] ?? 0;
  let hottest = from;
  for (let index = from + 1; index < to; index++) {
    if (rate(index) > rate(hottest)) hottest = index;
  }
  return hottest;
}
