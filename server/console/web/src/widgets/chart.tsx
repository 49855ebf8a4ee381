// A line chart over time. Its legend shows the newest values, or those at the cursor.
import { useContext, useLayoutEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import type { Sample } from "../api/messages";
import { clock, NONE } from "../model/format";
import type { Slot } from "../model/history";
import { Card } from "./basics";
import { Theme, themeColor } from "./theme";

export interface Series {
  label: string;
  /** The name of a color in theme.css. */
  color: string;
  /** Returns undefined for a gap. */
  read: (sample: Sample) => number | undefined;
}

interface Props {
  title: string;
  series: Series[];
  slots: Slot[];
  format: (value: number) => string;
  /** The vertical axis reaches at least this value. */
  top: number;
}

const HEIGHT = 190;

function options({ series, format, top }: Props): Omit<uPlot.Options, "width" | "height"> {
  const axis = {
    stroke: themeColor("muted"),
    font: "11px system-ui, sans-serif",
    ticks: { show: false },
    grid: { stroke: themeColor("line"), width: 1 },
  };
  return {
    ms: 1,
    padding: [10, 26, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    scales: { y: { range: (_plot, _min, max) => [0, Math.max(top, max * 1.1)] } },
    axes: [
      {
        ...axis,
        grid: { show: false },
        size: 28,
        space: 70,
        incrs: [5, 10, 15, 30, 60, 120, 300].map((seconds) => seconds * 1000),
        values: (_, at) => at.map(clock),
      },
      { ...axis, size: 62, values: (_, at) => at.map(format) },
    ],
    series: [{}, ...series.map(({ color }) => line(themeColor(color)))],
  };
}

function line(color: string): uPlot.Series {
  // A value between two gaps has no line, so it gets a point.
  const isolated = ({ data }: uPlot, series: number) => {
    const has = (index: number) => typeof data[series]?.[index] === "number";
    return [...data[0].keys()].filter((index) => has(index) && !has(index - 1) && !has(index + 1));
  };
  const points = { show: false, filter: isolated, size: 4, fill: color };
  return { stroke: color, fill: `${color}12`, width: 1.5, points };
}

export function Chart(props: Props) {
  const { title, series, slots, format } = props;
  const theme = useContext(Theme);
  const element = useRef<HTMLDivElement>(null);
  const plotRef = useRef<uPlot>(null);
  const [cursor, setCursor] = useState<number | undefined>(undefined);

  useLayoutEffect(() => {
    const parent = element.current!;
    const size = () => ({ width: parent.clientWidth, height: HEIGHT });
    const hooks = { setCursor: [(moved: uPlot) => setCursor(moved.cursor.idx ?? undefined)] };
    const created = new uPlot({ ...options(props), ...size(), hooks }, undefined, parent);
    const observer = new ResizeObserver(() => created.setSize(size()));
    observer.observe(parent);
    plotRef.current = created;
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [theme]);

  useLayoutEffect(() => {
    plotRef.current?.setData([
      slots.map((slot) => slot.timeMs),
      ...series.map(({ read }) => slots.map(({ sample }) => (sample && read(sample)) ?? null)),
    ]);
  }, [slots, theme]);

  function moveCursor(event: KeyboardEvent) {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    const target = step && slots[(cursor ?? slots.length - 1) + step];
    if (target)
      plotRef.current?.setCursor({ left: plotRef.current.valToPos(target.timeMs, "x"), top: 0 });
  }

  const slot = slots.at(cursor ?? -1);
  const legend = (
    <>
      {cursor !== undefined && slot && <time>{clock(slot.timeMs)}</time>}
      {series.map(({ label, color, read }) => {
        const value = slot?.sample && read(slot.sample);
        return (
          <span key={label}>
            <i class="swatch" style={{ background: `var(--${color})` }} />
            {label} <b>{value === undefined ? NONE : format(value)}</b>
          </span>
        );
      })}
    </>
  );
  return (
    <Card title={title} aside={legend}>
      <div
        ref={element}
        class="chart"
        role="img"
        aria-label={`${title}. The arrow keys move through time.`}
        tabIndex={0}
        onKeyDown={moveCursor}
        onBlur={() => plotRef.current?.setCursor({ left: -10, top: -10 })}
      />
    </Card>
  );
}
