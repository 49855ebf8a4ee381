// Draws shards in key order against time. The canvas has one pixel for each cell, and CSS scales
// it. With many shards, neighbors share a band, which shows the hottest of them.
import { useContext, useLayoutEffect, useRef, useState } from "preact/hooks";
import { shardRange } from "../model/cluster";
import { clock, count } from "../model/format";
import { type HeatRow, hottestRow } from "../model/heat";
import type { Slot } from "../model/history";
import { Data } from "./basics";
import { link } from "./route";
import { Theme, themeColor } from "./theme";

const BANDS_MAX = 140;
const HEIGHT_MAX = 420;
const ROW_HEIGHT_MAX = 32;
const LABELS_MAX = 20;
const COLORS = 8;
// A few requests in an idle cluster must not look hot.
const PEAK_MIN = 50;

interface Cell {
  row: number;
  column: number;
}

const clamp = (index: number, length: number) => Math.max(0, Math.min(length - 1, index));
const share = (part: number, whole: number) => `${(100 * part) / whole}%`;

function paint(canvas: HTMLCanvasElement, rows: HeatRow[], peak: number) {
  const { width, height } = canvas;
  const rates = new Uint32Array(width * height);
  rows.forEach((row, index) => {
    if (row.peak === 0) return;
    const offset = Math.floor((index * height) / rows.length) * width;
    row.rates.forEach((rate, x) => (rates[offset + x] = Math.max(rate, rates[offset + x]!)));
  });
  const palette = Array.from({ length: COLORS }, (_, level) =>
    parseInt(`${themeColor(`heat-${level}`).slice(1)}ff`, 16),
  );
  const image = new ImageData(width, height);
  const pixels = new DataView(image.data.buffer);
  rates.forEach((rate, index) => {
    if (rate === 0) return;
    const level = clamp(Math.floor(Math.sqrt(rate / peak) * COLORS), COLORS);
    pixels.setUint32(4 * index, palette[level]!);
  });
  canvas.getContext("2d")?.putImageData(image, 0, 0);
}

function afterKey(key: string, { row, column }: Cell): Cell | undefined {
  return {
    ArrowUp: { row: row - 1, column },
    ArrowDown: { row: row + 1, column },
    ArrowLeft: { row, column: column - 1 },
    ArrowRight: { row, column: column + 1 },
    PageUp: { row: row - 25, column },
    PageDown: { row: row + 25, column },
    Home: { row: 0, column },
    End: { row: Infinity, column },
  }[key];
}

function RangeLabels({ rows }: { rows: HeatRow[] }) {
  const step = Math.ceil(rows.length / LABELS_MAX);
  return (
    <div class="ranges" aria-hidden="true">
      {rows.map(
        ({ shard }, index) =>
          index % step === 0 && (
            <div key={shard.group_id} style={{ top: share(index + 0.5, rows.length) }}>
              <span class="quiet">{shard.keyspace}</span> <Data text={shardRange(shard)} />
            </div>
          ),
      )}
    </div>
  );
}

const Scale = ({ peak }: { peak: number }) => (
  <span class="scale">
    1
    <span>
      {Array.from({ length: COLORS }, (_, level) => (
        <i key={level} style={{ background: `var(--heat-${level})` }} />
      ))}
    </span>
    {count(peak)} requests/s
  </span>
);

export function HeatMap({ rows, slots }: { rows: HeatRow[]; slots: Slot[] }) {
  const theme = useContext(Theme);
  const canvas = useRef<HTMLCanvasElement>(null);
  const [cell, setCell] = useState<Cell | undefined>(undefined);
  const bands = Math.min(BANDS_MAX, rows.length);
  const peak = rows.reduce((most, row) => Math.max(most, row.peak), PEAK_MIN);
  useLayoutEffect(() => paint(canvas.current!, rows, peak), [rows, theme]);

  const row = cell && rows[cell.row];
  const slot = cell && slots[cell.column];

  function hottestNow(): Cell {
    const most = Math.max(...rows.map(({ now }) => now));
    return { row: rows.findIndex(({ now }) => now === most), column: slots.length - 1 };
  }
  function openShard() {
    if (row) location.assign(link("shards", { shard: row.shard.group_id }));
  }
  function point(event: MouseEvent) {
    const { left, top, width, height } = canvas.current!.getBoundingClientRect();
    const column = clamp(Math.floor(((event.clientX - left) / width) * slots.length), slots.length);
    const band = clamp(Math.floor(((event.clientY - top) / height) * bands), bands);
    const firstRow = (index: number) => Math.ceil((index * rows.length) / bands);
    setCell({ row: hottestRow(rows, firstRow(band), firstRow(band + 1), column), column });
  }
  function press(event: KeyboardEvent) {
    if (event.key === "Enter") openShard();
    const next = !event.altKey && afterKey(event.key, cell ?? hottestNow());
    if (!next) return;
    event.preventDefault();
    setCell({ row: clamp(next.row, rows.length), column: clamp(next.column, slots.length) });
  }

  return (
    <>
      <div class="heat">
        <RangeLabels rows={rows} />
        <div
          class="cells"
          style={{ height: `${Math.min(HEIGHT_MAX, rows.length * ROW_HEIGHT_MAX)}px` }}
          role="application"
          aria-label="Heat map. The arrow keys select a shard and a time; Enter opens the shard."
          tabIndex={0}
          onFocus={() => setCell(cell ?? hottestNow())}
          onBlur={() => setCell(undefined)}
          onMouseLeave={() => setCell(undefined)}
          onMouseMove={point}
          onClick={openShard}
          onKeyDown={press}
        >
          <canvas ref={canvas} width={slots.length} height={bands} />
          {row && slot && (
            <i
              style={{
                left: share(cell.column, slots.length),
                top: share(cell.row, rows.length),
                width: share(1, slots.length),
                height: share(1, rows.length),
              }}
            />
          )}
        </div>
        <div class="times" aria-hidden="true">
          {[0, 0.25, 0.5, 0.75, 1].map((at) => (
            <span key={at}>{clock(slots[Math.round(at * (slots.length - 1))]!.timeMs)}</span>
          ))}
        </div>
      </div>
      <footer>
        <output>
          {row && slot ? (
            <>
              <b>{count(row.rates[cell.column])} requests/s</b> at {clock(slot.timeMs)} in shard{" "}
              {row.shard.group_id}, {row.shard.keyspace} <Data text={shardRange(row.shard)} />
            </>
          ) : (
            "Point at a cell, or use the arrow keys."
          )}
        </output>
        <Scale peak={peak} />
      </footer>
    </>
  );
}
