// The load samples that the console has collected.
import type { Diagnosis, Sample } from "../api/messages";

export const HISTORY_SECONDS = 600;
export const SAMPLE_MS = 2000;

export function mergeHistory(known: Sample[], { history = [], snapshot }: Diagnosis): Sample[] {
  const byTime = new Map(known.map((sample) => [sample.time_ms, sample]));
  // Older samples keep their figures, because a later response lacks the part of a lost node.
  const finalMs = Number(known.at(-3)?.time_ms ?? 0);
  for (const sample of history) {
    const old = byTime.get(sample.time_ms);
    const { group_ids, group_rates } = old?.group_ids && !sample.group_ids ? old : sample;
    const figures = old && Number(sample.time_ms) <= finalMs ? old : sample;
    byTime.set(sample.time_ms, { ...figures, group_ids, group_rates });
  }
  const ageMs = (sample: Sample) => Number(snapshot.time_ms) - Number(sample.time_ms);
  return [...byTime.values()]
    .filter((sample) => ageMs(sample) <= HISTORY_SECONDS * 1000 && ageMs(sample) >= -SAMPLE_MS)
    .sort((a, b) => ageMs(b) - ageMs(a));
}

export interface Slot {
  timeMs: number;
  sample?: Sample;
}

/** One slot for each sampling period of the last `seconds`, up to the newest sample. */
export function timeSlots(history: Sample[], seconds: number): Slot[] {
  const byTime = new Map(history.map((sample) => [Number(sample.time_ms), sample]));
  const endMs = Number(history.at(-1)?.time_ms ?? Date.now());
  const length = (seconds * 1000) / SAMPLE_MS;
  return Array.from({ length }, (_, index) => {
    const timeMs = endMs - (length - 1 - index) * SAMPLE_MS;
    return { timeMs, sample: byTime.get(timeMs) };
  });
}

/** Leaves out the newest sample, to which some nodes may not have contributed yet. */
export const completeSamples = (history: Sample[]) => history.slice(0, -1);
