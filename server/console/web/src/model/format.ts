// Numbers, times and enumerators as text. An absent number is zero, as in proto3.
import type { Int64 } from "../api/messages";

type Numeric = number | Int64;

export const NONE = "–";

const WHOLE = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const COMPACT = new Intl.NumberFormat("en-US", {
  notation: "compact",
  maximumSignificantDigits: 3,
});

const rounded = (value: number) => Number(value.toPrecision(3));

export const count = (value: Numeric = 0) => WHOLE.format(Number(value));
export const compact = (value = 0) => COMPACT.format(value);
export const percent = (share = 0) => `${count(share * 100)}%`;
export const plural = (n: number, noun: string) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;

export function size(bytes: Numeric = 0): string {
  let value = Number(bytes);
  for (const unit of ["B", "KiB", "MiB", "GiB", "TiB"]) {
    if (value < 1000) return `${rounded(value)} ${unit}`;
    value /= 1024;
  }
  return `${rounded(value)} PiB`;
}

export function latency(seconds = 0): string {
  if (Math.abs(seconds) >= 1) return `${rounded(seconds)} s`;
  return `${rounded(Math.round(seconds * 1e6) / 1000)} ms`;
}

export function duration(seconds = 0): string {
  const whole = (unit: number) => Math.floor(Math.max(0, seconds) / unit);
  if (seconds < 120) return `${whole(1)} s`;
  if (seconds < 2 * 3600) return `${whole(60)} min`;
  if (seconds < 2 * 86400) return `${whole(3600)} h`;
  return `${count(whole(86400))} days`;
}

/** All times are in UTC, like those of kvctl. */
export function dateTime(ms: Numeric): string {
  const date = new Date(Number(ms));
  return Number.isNaN(date.getTime()) ? NONE : date.toISOString().replace("T", " ");
}

export const clock = (ms: Numeric) => dateTime(ms).slice(11, 19);
export const ago = (ms: Numeric, nowMs: number) => `${duration((nowMs - Number(ms)) / 1000)} ago`;

/** The physical part of a store timestamp. */
export const timestampMs = (timestamp: Int64 = "0") => Number(BigInt(timestamp) >> 18n);

/** Turns "JOB_KIND_DROP_KEYSPACE" with the type "JOB_KIND" into "drop keyspace". */
export function enumerator(type: string, name: string | undefined, absent = "unknown"): string {
  return name ? String(name).replace(`${type}_`, "").replaceAll("_", " ").toLowerCase() : absent;
}
