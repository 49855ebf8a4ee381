// What the pages derive from a snapshot.
import type { Diagnosis, Finding, Job, Member, Report, Shard, Snapshot } from "../api/messages";
import { displayBase64 } from "./bytes";
import { enumerator, plural } from "./format";

export type Tone = "good" | "notice" | "warning" | "critical" | "muted";

export interface Status {
  tone: Tone;
  label: string;
}

export const sum = (values: number[]) => values.reduce((total, value) => total + value, 0);

export const clusterTimeMs = (snapshot: Snapshot) =>
  Number(snapshot.cluster_time_ms ?? snapshot.time_ms);

export const reports = (snapshot: Snapshot): Report[] =>
  (snapshot.members ?? []).flatMap((member) => member.report ?? []);

export const responds = (member: Member) => Boolean(member.report ?? member.older_release);

export const severity = (finding: Finding) => enumerator("SEVERITY", finding.severity) as Tone;

export function health({ findings = [] }: Diagnosis): Status {
  const worst = findings[0] && severity(findings[0]);
  if (worst === "critical") return { tone: worst, label: "Critical" };
  if (worst === "warning") return { tone: worst, label: "Needs attention" };
  return { tone: "good", label: "Healthy" };
}

export function tolerance({ tolerated_failures: nodes = 0 }: Diagnosis): string {
  if (nodes < 0) return "A group has lost its quorum";
  return nodes === 0 ? "No more nodes may be lost" : `${plural(nodes, "more node")} may be lost`;
}

export function nodeStatus({ node, report, liveness, older_release }: Member): Status {
  if (node.role === "NODE_ROLE_DECOMMISSIONED") return { tone: "muted", label: "decommissioned" };
  if (older_release) return { tone: "notice", label: "older release" };
  if (!report) {
    if (liveness === "LIVENESS_LEFT") return { tone: "warning", label: "stopped" };
    return { tone: "critical", label: liveness === "LIVENESS_DEAD" ? "down" : "unreachable" };
  }
  const label = enumerator("NODE_STATE", report.state);
  if (label !== "serving") return { tone: "warning", label };
  if (node.role === "NODE_ROLE_DRAINING") return { tone: "notice", label: "draining" };
  return { tone: "good", label };
}

/** The members by their label `zone`, in the order of the zones. "" stands for no label. */
export function zones(members: Member[]): [string, Member[]][] {
  const zoneOf = (member: Member) => member.node.labels?.zone ?? "";
  const names = [...new Set(members.map(zoneOf))].sort();
  return names.map((name) => [name, members.filter((member) => zoneOf(member) === name)]);
}

export function shardRange(shard: Shard): string {
  if (shard.past_last_slot) return `slots ${shard.first_slot ?? 0} – ${shard.past_last_slot - 1}`;
  if (!shard.start && !shard.end) return shard.keys_hidden ? "(hidden)" : "(all keys)";
  const range = `${displayBase64(shard.start) || "(start)"} → ${displayBase64(shard.end) || "(end)"}`;
  return shard.keys_hidden ? `${range} (readable part)` : range;
}

const JOB_TONES: Record<string, Tone> = {
  running: "notice",
  cancelling: "warning",
  done: "good",
  failed: "critical",
};

export function jobStatus(job?: Job): Status {
  const label = enumerator("JOB_STATE", job?.state);
  return { label, tone: JOB_TONES[label] ?? "muted" };
}

export const isActive = (job: Job) => ["running", "cancelling"].includes(jobStatus(job).label);
