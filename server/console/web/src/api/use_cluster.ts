// Polls the cluster's state. At most one request is in flight, and none starts in a hidden tab.
import { useEffect, useState } from "preact/hooks";
import { HISTORY_SECONDS, mergeHistory } from "../model/history";
import { get } from "./http";
import type { Diagnosis, Sample, Shard } from "./messages";

export interface Cluster extends Diagnosis {
  history: Sample[];
  /** Absent unless the last request asked for shards. */
  shards?: Shard[];
}

export interface Polled {
  /** The last response, which is out of date while `error` is set. */
  cluster?: Cluster;
  error?: string;
}

export type Demand = "nothing" | "summary" | "shards";

const INTERVAL_MS = 2000;
const INTERVAL_MAX_MS = 5000;
const INTERVAL_PER_SHARD_MS = 5;
const PAUSE_MIN_MS = 500;
// The newest samples may still change, so they are fetched again.
const OVERLAP_SECONDS = 6;

class Poller {
  private demand: Demand = "nothing";
  private cluster?: Cluster;
  private inFlight = false;
  private timer = 0;
  // When the last successful request of each kind started. The history is complete up to there.
  private fetchedMs = { summary: 0, shards: 0 };

  constructor(private readonly publish: (polled: Polled) => void) {}

  request(demand: Demand) {
    this.demand = demand;
    void this.poll();
  }

  private async poll() {
    clearTimeout(this.timer);
    const { demand } = this;
    if (demand === "nothing" || this.inFlight) return;
    const startMs = Date.now();
    this.inFlight = true;
    const error = await this.fetch(demand, startMs).catch((failure: Error) => failure.message);
    this.inFlight = false;
    if (this.demand === "nothing") return;
    this.publish({ cluster: this.cluster, error });
    const pauseMs = Math.max(PAUSE_MIN_MS, this.intervalMs() - Math.abs(Date.now() - startMs));
    this.timer = setTimeout(() => this.poll(), demand === this.demand ? pauseMs : 0);
  }

  private async fetch(demand: "summary" | "shards", startMs: number): Promise<undefined> {
    const missingSeconds = Math.ceil(Math.abs(startMs - this.fetchedMs[demand]) / 1000);
    const diagnosis = await get<Diagnosis>("cluster", {
      history: String(Math.min(HISTORY_SECONDS, missingSeconds + OVERLAP_SECONDS)),
      shards: demand === "shards" ? "1" : "0",
    });
    this.fetchedMs.summary = this.fetchedMs[demand] = startMs;
    this.cluster = {
      ...diagnosis,
      history: mergeHistory(this.cluster?.history ?? [], diagnosis),
      shards: demand === "shards" ? (diagnosis.snapshot.shards ?? []) : undefined,
    };
  }

  private intervalMs() {
    const shards = this.cluster?.shards?.length ?? 0;
    return Math.min(INTERVAL_MAX_MS, Math.max(INTERVAL_MS, shards * INTERVAL_PER_SHARD_MS));
  }
}

export function useCluster(demand: Demand): Polled {
  const [polled, setPolled] = useState<Polled>({});
  const [poller] = useState(() => new Poller(setPolled));
  useEffect(() => {
    const update = () => poller.request(document.hidden ? "nothing" : demand);
    update();
    document.addEventListener("visibilitychange", update);
    return () => {
      document.removeEventListener("visibilitychange", update);
      poller.request("nothing");
    };
  }, [demand]);
  return polled;
}
