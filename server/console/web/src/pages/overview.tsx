// Health, the doctor's findings, throughput, latency and the nodes.
import type { Finding } from "../api/messages";
import type { Cluster } from "../api/use_cluster";
import { visible } from "../model/bytes";
import { health, isActive, reports, responds, severity, sum, tolerance } from "../model/cluster";
import { compact, count, latency, plural, size } from "../model/format";
import { completeSamples, timeSlots } from "../model/history";
import { Badge, Card, Command } from "../widgets/basics";
import { Chart, type Series } from "../widgets/chart";
import { PeriodFilter, periodSeconds } from "../widgets/filters";
import { link } from "../widgets/route";
import { Zones } from "../widgets/zones";
import type { PageProps } from "./props";

const THROUGHPUT: Series[] = [
  { label: "reads", color: "accent", read: (sample) => sample.reads_per_second ?? 0 },
  { label: "writes", color: "teal", read: (sample) => sample.writes_per_second ?? 0 },
  { label: "errors", color: "critical", read: (sample) => sample.errors_per_second },
];

const LATENCY: Series[] = [
  { label: "p50", color: "accent", read: (sample) => sample.p50_seconds },
  { label: "p99", color: "violet", read: (sample) => sample.p99_seconds },
];

function Summary({ cluster }: { cluster: Cluster }) {
  const { members = [], keyspaces = [], jobs = [] } = cluster.snapshot;
  const nodes = reports(cluster.snapshot);
  const { tone, label } = health(cluster);
  const transactions = sum(nodes.map((node) => node.open_transactions ?? 0));
  const figures = [
    ["nodes", "Nodes up", `${members.filter(responds).length} of ${members.length}`],
    ["shards", "Shards", count(sum(keyspaces.map((keyspace) => keyspace.shards ?? 0)))],
    ["nodes", "In all replicas", size(sum(nodes.map((node) => Number(node.stored_bytes ?? 0))))],
    ["transactions", "Open transactions", count(transactions)],
    ["jobs", "Running jobs", count(jobs.filter(isActive).length)],
  ] as const;
  return (
    <section class="card summary" aria-label="Health">
      <div class={`verdict ${tone}`}>
        <strong>{label}</strong>
        {tolerance(cluster)}
      </div>
      {figures.map(([page, title, value]) => (
        <a key={title} href={link(page)}>
          <strong>{value}</strong>
          {title}
        </a>
      ))}
    </section>
  );
}

function FindingRow({ finding }: { finding: Finding }) {
  return (
    <article class="finding" data-rule={finding.rule}>
      <Badge tone={severity(finding)} label={severity(finding)} />
      <div>
        <h3>{visible(finding.summary)}</h3>
        <ul>
          {finding.evidence?.map((line, index) => (
            <li key={index}>{visible(line)}</li>
          ))}
        </ul>
      </div>
      <div>
        <p>{visible(finding.advice)}</p>
        {finding.command && <Command text={finding.command} />}
      </div>
    </article>
  );
}

export function Overview({ cluster, query }: PageProps) {
  const { findings = [], notes = [] } = cluster;
  const slots = timeSlots(completeSamples(cluster.history), periodSeconds(query));
  return (
    <>
      <Summary cluster={cluster} />
      <Card
        title="Doctor"
        aside={findings.length > 0 ? plural(findings.length, "finding") : "No problems found"}
      >
        {findings.map((finding, index) => (
          <FindingRow key={index} finding={finding} />
        ))}
        {notes.map((note) => (
          <p key={note}>Note: {visible(note)}</p>
        ))}
      </Card>
      <div class="toolbar">
        <h2>Client requests</h2>
        <PeriodFilter query={query} />
      </div>
      <div class="columns">
        <Chart title="Requests/s" series={THROUGHPUT} slots={slots} format={compact} top={10} />
        <Chart title="Latency" series={LATENCY} slots={slots} format={latency} top={0.001} />
      </div>
      <Zones members={cluster.snapshot.members} />
    </>
  );
}
